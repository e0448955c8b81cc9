{{- include "belay.defaults" . -}}
{{- if include "belay.enabled" . }}
{{- range $group := prepend (include "belay.standbys" . | fromJsonArray) "" }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "belay.webhookName" $ }}{{ with $group }}-{{ . }}{{ end }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "belay.labels" (dict "root" $ "component" "webhook") | nindent 4 }}
spec:
  type: ClusterIP
  {{- with $.Values.webhook.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  {{- with $.Values.webhook.service.ipFamilies }}
  ipFamilies: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "belay.selectorLabels" (dict "root" $ "component" "webhook") | nindent 4 }}
    {{- with $group }}
    belay.dev/standby: {{ . }}
    {{- end }}
  ports:
    - name: https
      port: 443
      targetPort: https
      protocol: TCP
      appProtocol: https
{{- end }}
{{- end }}
