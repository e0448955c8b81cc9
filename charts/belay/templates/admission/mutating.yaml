{{- include "belay.defaults" . -}}
{{- if include "belay.enabled" . }}
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: {{ include "belay.fullname" . | quote }}
  labels:
    {{- include "belay.labels" (dict "root" . "component" "webhook") | nindent 4 }}
  {{- with include "belay.certs.annotations" . }}
  annotations:
    {{- . | nindent 4 }}
  {{- end }}
webhooks:
  # No caBundle here: see the validating configuration.
  {{- if .Values.evictionHold.enabled }}
  - name: pod.handover.belay.dev
    {{- include "belay.podCreation" (dict "root" . "path" "/mutate/pods") | nindent 4 }}
    namespaceSelector:
      {{- include "belay.namespaceSelector" (dict "root" .) | nindent 6 }}
    matchConditions:
      # Only a Deployment's pods are handed over: no call is spent on those of Jobs, DaemonSets, StatefulSets and nodes.
      - name: owned-by-replicaset
        expression: >-
          has(object.metadata.ownerReferences) && object.metadata.ownerReferences.exists(owner,
          owner.kind == "ReplicaSet" && owner.apiVersion.startsWith("apps/"))
  {{- end }}
  {{- range include "belay.busyRules" . | fromJsonArray }}
  # An entry for each rule: the API server calls Belay for the pods that the rule selects, and for no others.
  - name: {{ .name }}.busy.belay.dev
    {{- include "belay.podCreation" (dict "root" $ "path" "/mutate/busy") | nindent 4 }}
    namespaceSelector:
      {{- include "belay.namespaceSelector" (dict "root" $ "only" .namespaces) | nindent 6 }}
    objectSelector:
      {{- toYaml .podSelector | nindent 6 }}
  {{- end }}
  {{- if .Values.deletionCost.enabled }}
  - name: binding.cost.belay.dev
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: {{ include "belay.webhookName" . }}
        namespace: {{ .Release.Namespace | quote }}
        path: /mutate/bindings
        port: 443
    # Annotations of a Binding land on the pod in the scheduler's own write: a pod's first cost is no write of Belay's.
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods/binding]
        operations: [CREATE]
        scope: Namespaced
    matchPolicy: Equivalent
    sideEffects: None
    # A cost follows from the pod and its node alone, which no later webhook changes.
    reinvocationPolicy: Never
    failurePolicy: {{ .Values.admission.binding.failurePolicy }}
    timeoutSeconds: {{ int .Values.admission.binding.timeoutSeconds }}
    # No objectSelector: it would look at the labels of the Binding, which has none.
    namespaceSelector:
      {{- include "belay.namespaceSelector" (dict "root" .) | nindent 6 }}
  {{- end }}
{{- end }}
