{{- include "belay.defaults" . -}}
{{- if include "belay.holds" . }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: {{ include "belay.fullname" . | quote }}
  labels:
    {{- include "belay.labels" (dict "root" . "component" "webhook") | nindent 4 }}
  {{- with include "belay.certs.annotations" . }}
  annotations:
    {{- . | nindent 4 }}
  {{- end }}
webhooks:
  # No caBundle here: the controller (or cert-manager's cainjector) owns that field, and a rendered one, even empty,
  # would be fought over.
  - name: eviction.hold.belay.dev
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: {{ include "belay.webhookName" . }}
        namespace: {{ .Release.Namespace | quote }}
        path: /validate/eviction
        port: 443
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods/eviction]
        operations: [CREATE]
        scope: Namespaced
    # Evictions posted as policy/v1beta1 (Cluster Autoscaler) are the same thing.
    matchPolicy: Equivalent
    # A hold is recorded and starts a handover (or retires an owner), which outlives the request; a dry run does neither.
    sideEffects: NoneOnDryRun
    failurePolicy: {{ .Values.admission.eviction.failurePolicy }}
    timeoutSeconds: {{ int .Values.admission.eviction.timeoutSeconds }}
    # No objectSelector: it would look at the labels of the Eviction, which has none.
    namespaceSelector:
      {{- include "belay.namespaceSelector" (dict "root" .) | nindent 6 }}
    {{- with .Values.admission.eviction.matchConditions }}
    matchConditions:
      {{- toYaml . | nindent 6 }}
    {{- end }}
  # The way of the entry above, for probes alone: they ask whether evictions come to Belay.
  - name: canary.hold.belay.dev
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: {{ include "belay.webhookName" . }}
        namespace: {{ .Release.Namespace | quote }}
        path: /validate/canary
        port: 443
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods/eviction]
        operations: [CREATE]
        scope: Namespaced
    matchPolicy: Equivalent
    sideEffects: None
    # Whatever becomes of a probe, Belay's own pods can be evicted.
    failurePolicy: Ignore
    timeoutSeconds: {{ int .Values.admission.eviction.timeoutSeconds }}
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: In
          values:
            - {{ .Release.Namespace | quote }}
    matchConditions:
      - name: dry-run
        expression: has(request.dryRun) && request.dryRun
      - name: of-a-probe
        expression: has(object.metadata.annotations) && "belay.dev/probe" in object.metadata.annotations
  {{- range include "belay.standbys" . | fromJsonArray }}
  # The first entry once more, by half of the replicas: it holds where that one meets a replica that has just died.
  - name: {{ . }}.eviction.hold.belay.dev
    admissionReviewVersions: [v1]
    clientConfig:
      service:
        name: {{ include "belay.webhookName" $ }}-{{ . }}
        namespace: {{ $.Release.Namespace | quote }}
        path: /validate/eviction/standby
        port: 443
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods/eviction]
        operations: [CREATE]
        scope: Namespaced
    matchPolicy: Equivalent
    sideEffects: NoneOnDryRun
    failurePolicy: Ignore
    timeoutSeconds: {{ int $.Values.admission.eviction.timeoutSeconds }}
    namespaceSelector:
      {{- include "belay.namespaceSelector" (dict "root" $) | nindent 6 }}
    {{- with $.Values.admission.eviction.matchConditions }}
    matchConditions:
      {{- toYaml . | nindent 6 }}
    {{- end }}
  {{- end }}
{{- end }}
