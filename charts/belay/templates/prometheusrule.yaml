{{- include "belay.defaults" . -}}
{{- with .Values.prometheusRule }}
{{- if and .enabled (include "belay.enabled" $) }}
{{- $release := printf "namespace=%q" $.Release.Namespace }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "belay.fullname" $ | quote }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- merge (include "belay.labels" (dict "root" $) | fromYaml) .labels | toYaml | nindent 4 }}
spec:
  groups:
    - name: {{ include "belay.fullname" $ | quote }}
      rules:
        {{- range include "belay.alerts" $ | fromJsonArray }}
        {{- /* Omit the self-probe alerts if the self-probe is disabled. */}}
        {{- $isMoot := and (hasPrefix "BelayProbe" .alert) (not (include "belay.probes" $)) }}
        {{- if not (or $isMoot (has .alert $.Values.prometheusRule.disabled)) }}
        {{- $override := get $.Values.prometheusRule.overrides .alert | default dict }}
        - alert: {{ .alert }}
          expr: |
            {{- $expression := replace "$release" $release .expr | trim }}
            {{- with $.Values.prometheusRule.groupBy }}
            {{- $labels := join ", " . }}
            {{- $expression = replace " by (" (printf " by (%s, " $labels) $expression | replace " on (" (printf " on (%s, " $labels) }}
            {{- end }}
            {{- $expression | nindent 12 }}
          {{- with $override.for | default (get . "for") }}
          for: {{ . }}
          {{- end }}
          labels:
            severity: {{ $override.severity | default .labels.severity }}
          annotations:
            {{- toYaml .annotations | nindent 12 }}
            runbook_url: {{ printf "%s#%s" $.Values.prometheusRule.runbookUrl (lower .alert) | quote }}
        {{- end }}
        {{- end }}
{{- end }}
{{- end }}
