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
  {{- /* Omitted by default, so that version 0.3.0 can read the file during an upgrade. */}}
  {{- if not $hold.pinnedPodsLast }}
  pinnedPodsLast: false
  {{- end }}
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
    {{- /* Omitted by default, so that version 0.2.0 can read the file during an upgrade. */}}
    {{- if ne (int $hold.defaultPolicy.maxDetachedPods) 10 }}
    maxDetachedPods: {{ int $hold.defaultPolicy.maxDetachedPods }}
    {{- end }}
    {{- if ne $hold.defaultPolicy.onBlocked "Release" }}
    onBlocked: {{ $hold.defaultPolicy.onBlocked }}
    {{- end }}
    {{- if ne (int $hold.defaultPolicy.preStopSeconds) 5 }}
    preStopSeconds: {{ int $hold.defaultPolicy.preStopSeconds }}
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
{{- with include "belay.config.consolidation" . }}
consolidation:
  {{- . | nindent 2 }}
{{- end }}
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

{{/* Renders only non-default keys, so that an older binary can read the file after `kubectl rollout undo`. */}}
{{- define "belay.config.consolidation" -}}
{{- $default := dict "coverage" "Cluster" "isolation" "None" "destinations" "Cluster" "search" "Full" "minSavings" 0 "deadline" "1m" "zoneBudgets" list "groupLabel" "" "preferences" "Auto" "spotToSpot" "Auto" -}}
{{- /* If the mode is Off, these keys are treated as defaults regardless of their values. */ -}}
{{- $ofController := dict "mode" "Off" "executeNodePools" list "steerPods" true "maxConcurrent" 1 "instanceTypes" "" "interval" "1m" -}}
{{- $values := .Values.consolidation -}}
{{- range $key, $value := $ofController -}}
{{- $_ := set $default $key (ternary $value (get $values $key) (eq (include "belay.plans" $) "true")) -}}
{{- end -}}
{{- $changed := dict -}}
{{- range $key, $value := $values -}}
{{- if ne (toJson $value) (toJson (get $default $key)) -}}
{{- $_ := set $changed $key $value -}}
{{- end -}}
{{- end -}}
{{- if $changed -}}
{{- toYaml $changed -}}
{{- end -}}
{{- end -}}
