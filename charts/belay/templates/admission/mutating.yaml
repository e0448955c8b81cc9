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
  # The caBundle is not rendered; see the ValidatingWebhookConfiguration.
  {{- if .Values.evictionHold.enabled }}
  - name: pod.handover.belay.dev
    {{- include "belay.podCreation" (dict "root" . "path" "/mutate/pods") | nindent 4 }}
    namespaceSelector:
      {{- include "belay.namespaceSelector" (dict "root" .) | nindent 6 }}
    matchConditions:
      # Handovers apply only to ReplicaSet pods, so skip the pods of Jobs, DaemonSets and StatefulSets, and mirror pods.
      - name: owned-by-replicaset
        expression: >-
          has(object.metadata.ownerReferences) && object.metadata.ownerReferences.exists(owner,
          owner.kind == "ReplicaSet" && owner.apiVersion.startsWith("apps/"))
  {{- end }}
  {{- range include "belay.rulesWaitingFor" (list . "Job") | fromJsonArray }}
  # Each busy rule has its own entry, so that the API server calls Belay only for the pods that the rule selects.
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
    # The API server copies a Binding's annotations to the pod, so the initial deletion cost needs no extra write.
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods/binding]
        operations: [CREATE]
        scope: Namespaced
    matchPolicy: Equivalent
    sideEffects: None
    # The cost depends only on the pod and its node, which later webhooks do not change.
    reinvocationPolicy: Never
    failurePolicy: {{ .Values.admission.binding.failurePolicy }}
    timeoutSeconds: {{ int .Values.admission.binding.timeoutSeconds }}
    # No objectSelector, because it would match the labels of the Binding, which has none.
    namespaceSelector:
      {{- include "belay.namespaceSelector" (dict "root" .) | nindent 6 }}
  {{- end }}
{{- end }}
