{{/* The configuration file. It is a named template so that the pods can be annotated with its checksum. */}}
{{- define "belay.config" -}}
{{- $hold := .Values.evictionHold -}}
{{- $election := .Values.controller.leaderElection -}}
evictionHold:
  enabled: {{ $hold.enabled }}
  historyTTL: {{ $hold.historyTTL }}
  excludedNamespaces: {{ toJson $hold.excludedNamespaces }}
  ignoreEvictors: {{ toJson $hold.ignoreEvictors }}
  ignoreRestarters: {{ $hold.ignoreRestarters }}
  pinnedPodsLast: {{ $hold.pinnedPodsLast }}
  doom:
    signalStability: {{ $hold.doom.signalStability }}
    softSignals: {{ $hold.doom.softSignals }}
    taints: {{ toJson $hold.doom.taints }}
    conditions: {{ toJson $hold.doom.conditions }}
  {{- if and $hold.enabled (not (include "belay.restarts" .)) }}
  restart:
    enabled: false
  {{- end }}
  {{- if ne (include "belay.detaches" .) (include "belay.scales" .) }}
  detach:
    enabled: {{ eq (include "belay.detaches" .) "true" }}
  {{- end }}
  scale:
    {{- if and $hold.enabled (not (include "belay.scales" .)) }}
    enabled: false
    {{- end }}
    abandonAfter: {{ $hold.scale.abandonAfter }}
  defaultPolicy:
    enabled: {{ $hold.defaultPolicy.enabled }}
    namespaces: {{ toJson ($hold.defaultPolicy.namespaces | default (ternary (list "*") list $hold.defaultPolicy.enabled)) }}
    handover: {{ $hold.defaultPolicy.handover }}
    trigger: {{ $hold.defaultPolicy.trigger }}
    surgeReplicas: {{ int $hold.defaultPolicy.surgeReplicas }}
    readinessDeadlineSeconds: {{ int $hold.defaultPolicy.readinessDeadlineSeconds }}
    onFailure: {{ $hold.defaultPolicy.onFailure }}
    maxDetachedPods: {{ int $hold.defaultPolicy.maxDetachedPods }}
    onBlocked: {{ $hold.defaultPolicy.onBlocked }}
    {{- /* 0 differs from null, which the previous version cannot read during an upgrade. */}}
    {{- if not (kindIs "invalid" $hold.defaultPolicy.preStopSeconds) }}
    preStopSeconds: {{ int $hold.defaultPolicy.preStopSeconds }}
    {{- end }}
    {{- /* The default is omitted, because the previous version cannot read this key during an upgrade. */}}
    {{- if ne (toJson $hold.defaultPolicy.nonRetryingManagers) (toJson (list "OpenAPI-Generator")) }}
    nonRetryingManagers: {{ toJson ($hold.defaultPolicy.nonRetryingManagers | default list) }}
    {{- end }}
    {{- with $hold.defaultPolicy.jobWait }}
    jobWait: {{ . }}
    {{- end }}
    {{- with $hold.defaultPolicy.exclude }}
    exclude: {{ toJson . }}
    {{- end }}
{{- with .Values.scope.namespaces }}
scope:
  namespaces: {{ toJson . }}
{{- end }}
{{- if .Values.busyHints.enabled }}
busyHints:
  enabled: true
  rules:
    {{- include "belay.busyRules" . | fromJsonArray | toYaml | nindent 4 }}
{{- end }}
{{- with .Values.deletionCost }}
{{- if .enabled }}
deletionCost:
  enabled: true
  maxNodes: {{ int .maxNodes }}
  nodePools: {{ toJson .nodePools }}
  spreadZones: {{ .spreadZones }}
  settlePeriod: {{ .settlePeriod }}
  standDownPeriod: {{ .standDownPeriod }}
  writesPerSecond: {{ int .writesPerSecond }}
{{- end }}
{{- end }}
consolidation:
  {{- $consolidation := .Values.consolidation }}
  {{- /* Only a controller that plans reads these keys. */}}
  {{- if ne (include "belay.plans" .) "true" }}
  {{- $consolidation = omit $consolidation "mode" "executeNodePools" "steerPods" "maxConcurrent" "instanceTypes" "interval" }}
  {{- end }}
  {{- toYaml $consolidation | nindent 2 }}
probe:
  enabled: {{ .Values.probe.enabled }}
  interval: {{ .Values.probe.interval }}
certs:
  mode: {{ .Values.certs.mode }}
  {{- if eq .Values.certs.mode "auto" }}
  secretName: {{ include "belay.caSecretName" . }}
  {{- end }}
  {{- if include "belay.certs.injected" . }}
  caInjector: true
  {{- end }}
  dnsNames:
    - {{ include "belay.webhookDnsName" . }}
    {{- include "belay.standbyDnsNames" . }}
webhookConfigurations:
  validating: {{ include "belay.fullname" . | quote }}
  mutating: {{ include "belay.fullname" . | quote }}
leaderElection:
  leaseName: {{ include "belay.leaseName" . }}
  leaseDuration: {{ $election.leaseDuration }}
  renewDeadline: {{ $election.renewDeadline }}
  retryPeriod: {{ $election.retryPeriod }}
writesPerSecond: {{ int .Values.writesPerSecond }}
{{- end -}}
