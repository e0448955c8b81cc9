{{/*
Restores the defaults of missing keys. Helm drops a null key together with its default, and `--reuse-values` omits new
keys. Every template calls this first. The defaults come from files/defaults.json, because templates cannot read values.yaml.
*/}}
{{- define "belay.defaults" -}}
{{- if not .belayHasDefaults -}}
{{- $defaults := .Files.Get "files/defaults.json" | fromJson -}}
{{- include "belay.defaults.fill" (dict "values" .Values "defaults" $defaults "path" "") -}}
{{- range $component := list "webhook" "controller" "forecast" -}}
{{- include "belay.resources.capRequests" (dict "values" (get $.Values $component) "defaults" (get $defaults $component)) -}}
{{- end -}}
{{- $_ := set . "belayHasDefaults" true -}}
{{- end -}}
{{- end -}}

{{/*
The keys for which null means none instead of the default, as in other charts. This also applies to their nested keys,
such as `resources.limits`.
*/}}
{{- define "belay.defaults.none" -}}
^\.(podSecurityContext|securityContext|dashboard\.labels|forecast\.resources|(webhook|controller)\.(resources|priorityClassName|nodeSelector|topologySpreadConstraints))$
{{- end -}}

{{- define "belay.defaults.fill" -}}
{{- $none := include "belay.defaults.none" . -}}
{{- range $key, $default := .defaults -}}
{{- $path := printf "%s.%s" $.path $key -}}
{{- $value := index $.values $key -}}
{{- if and (kindIs "invalid" $value) (not (regexMatch $none $path)) -}}
{{- $_ := set $.values $key $default -}}
{{- else if and (kindIs "map" $value) (kindIs "map" $default) (not (regexMatch $none $path)) -}}
{{- include "belay.defaults.fill" (dict "values" $value "defaults" $default "path" $path) -}}
{{- end -}}
{{- end -}}
{{- end -}}
