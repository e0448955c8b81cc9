{{/* Rejects monitoring values that are invalid or would duplicate metrics. */}}
{{- define "belay.validate.monitoring" -}}
{{- if and .Values.podMonitor.enabled .Values.serviceMonitor.enabled -}}
{{- fail "podMonitor.enabled and serviceMonitor.enabled are both true, so Prometheus would scrape each pod twice and double all counts. Disable one of them" -}}
{{- end -}}
{{- range $name := list "podMonitor" "serviceMonitor" -}}
{{- $monitor := index $.Values $name -}}
{{- if and $monitor.enabled (gt (include "belay.seconds" $monitor.scrapeTimeout | int) (include "belay.seconds" $monitor.interval | int)) -}}
{{- fail (printf "%s.scrapeTimeout (%s) is longer than %s.interval (%s), which Prometheus rejects. Lower the timeout or raise the interval" $name $monitor.scrapeTimeout $name $monitor.interval) -}}
{{- end -}}
{{- end -}}
{{- $known := list -}}
{{- range include "belay.alerts" . | fromJsonArray -}}
{{- $known = append $known .alert -}}
{{- end -}}
{{- range $name := .Values.prometheusRule.disabled -}}
{{- if not (has $name $known) -}}
{{- fail (printf "prometheusRule.disabled contains unknown alert %s. Available alerts: %s" $name (join ", " $known)) -}}
{{- end -}}
{{- end -}}
{{- range $name := keys .Values.prometheusRule.overrides | sortAlpha -}}
{{- if not (has $name $known) -}}
{{- fail (printf "prometheusRule.overrides contains unknown alert %s. Available alerts: %s" $name (join ", " $known)) -}}
{{- end -}}
{{- if has $name $.Values.prometheusRule.disabled -}}
{{- fail (printf "prometheusRule.overrides contains %s, which is also in prometheusRule.disabled. Remove it from one of the two values" $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
