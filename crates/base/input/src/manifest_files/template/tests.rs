use super::*;

const SERVICE: &str = "apiVersion: v1\nkind: Service\nmetadata:\n  labels:\n";

#[test]
fn directive_that_can_write_an_object_is_found() {
    for rest in [
        "{{ include \"pdb\" . }}",
        "{{ if .Values.pdb }}{{ include \"pdb\" . }}{{ end }}",
        "{% if pdb %}{% include 'pdb.j2' %}{% endif %}",
        "{{ range .Values.extraObjects }}{{ toYaml . }}{{ end }}",
        "{{- range .Values.extraObjects }}\n---\n  {{- toYaml . | nindent 2 }}\n{{- end }}",
        "{{- range .Values.extraObjects }}\n--- {{ toJson . }}\n{{- end }}",
        "{{- range .Values.extraObjects }}\n  {{- . | nindent 0 }}\n{{- end }}",
        "{{- range .Values.extraObjects }}\n  {{- include \"render\" . }}\n{{- end }}",
        "---\n# Others.\n  {{ others }}",
        "{{ object | to_nice_yaml(indent=2) }}",
    ] {
        assert!(may_insert_objects(&format!("{SERVICE}{rest}\n")), "{rest}");
    }
}

#[test]
fn directive_within_an_object_is_harmless() {
    for rest in [
        "    app: {{ include \"name\" . }}",
        "    {{- include \"labels\" . | nindent 4 }}",
        "    {{- include \"labels\" (dict\n      \"a\" .) | nindent 4 }}",
        "{{ if .Values.labels }}{{ toYaml .Values.labels | nindent 4 }}{{ end }}",
        "{% for key in keys %}    {{ key }}: a{% endfor %}",
        "    {{ labels | to_nice_yaml | indent(4) }}",
        "    {% set a = 1 %}",
        "---\n{{- if .Values.a }}{{ $name := .Values.a }}{{/* A comment. */}}{{ end }}",
        "# {{ ansible_managed }}",
        "data:\n  config: |-\n    routes:\n      {{ template \"routes\" . }}",
    ] {
        assert!(!may_insert_objects(&format!("{SERVICE}{rest}\n")), "{rest}");
    }
}
