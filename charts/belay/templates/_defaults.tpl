{{/*
An empty value is the default. Helm drops a key that has no value, and its default with it; `--reuse-values` lacks the keys
that are new. Every template begins with this, which puts them back from files/defaults.json: no template can read values.yaml.
*/}}
{{- define "belay.defaults" -}}
{{- if not .belayHasDefaults -}}
{{- include "belay.defaults.fill" (dict "values" .Values "defaults" (.Files.Get "files/defaults.json" | fromJson) "path" "") -}}
{{- $_ := set . "belayHasDefaults" true -}}
{{- end -}}
{{- end -}}

{{/*
Where Kubernetes knows a "none", no value means that, as in other charts; so does it of a single key within, such as
`resources.limits`.
*/}}
{{- define "belay.defaults.none" -}}
^\.(podSecurityContext|securityContext|dashboard\.labels|(webhook|controller)\.(resources|priorityClassName|nodeSelector|topologySpreadConstraints))$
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
