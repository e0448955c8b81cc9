{{- include "belay.defaults" . -}}
{{- if and .Values.admissionPolicy.warnings (include "belay.enabled" .) }}
{{- $name := printf "%s-warnings" (include "belay.fullname" .) }}
# Warns about belay.dev/ keys that have no effect. It never denies a request.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "belay.labels" (dict "root" .) | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [namespaces]
        operations: [CREATE, UPDATE]
      - apiGroups: [apps]
        apiVersions: [v1]
        resources: [deployments, statefulsets, daemonsets]
        operations: [CREATE, UPDATE]
      - apiGroups: [argoproj.io]
        apiVersions: [v1alpha1]
        resources: [rollouts]
        operations: [CREATE, UPDATE]
  matchConditions:
    - name: has-belay-key
      expression: >-
        [dyn(object).?metadata, dyn(object).?spec.?template.?metadata].exists(meta,
        meta.?labels.orValue({}).exists(key, key.startsWith("belay"))
        || meta.?annotations.orValue({}).exists(key, key.startsWith("belay")))
  variables:
    - name: isNamespace
      expression: request.resource.resource == "namespaces"
    - name: supportsHandover
      expression: request.resource.resource in ["deployments", "rollouts"]
    - name: isExcluded
      expression: >-
        !variables.isNamespace && (request.namespace in {{ include "belay.excludedNamespaces" . }}
        {{- with .Values.scope.namespaces }} || !(request.namespace in {{ toJson . }}){{ end }}
        || dyn(namespaceObject).metadata.?labels[?"belay.dev/ignore"].orValue("") == "true")
    # The keys that Belay reads or writes, by where they are set.
    - name: known
      expression: >-
        variables.isNamespace
        ? {"label": ["belay.dev/ignore", "belay.dev/protect"], "annotation": [], "pod template label": [], "pod template annotation": []}
        : {"label": ["belay.dev/surge", "belay.dev/min-ready-seconds"],
        "annotation": ["belay.dev/handover", "belay.dev/handovers", "belay.dev/surge", "belay.dev/deletion-cost", "belay.dev/accept-findings"],
        "pod template label": [], "pod template annotation": ["belay.dev/restart", "belay.dev/accept-findings"]}
    # The labels and annotations of the new and the old object, by where they are set.
    - name: versions
      expression: >-
        [dyn(object), oldObject == null ? dyn({}) : dyn(oldObject)].map(version, {
        "label": version.?metadata.?labels.orValue({}),
        "annotation": version.?metadata.?annotations.orValue({}),
        "pod template label": version.?spec.?template.?metadata.?labels.orValue({}),
        "pod template annotation": version.?spec.?template.?metadata.?annotations.orValue({})})
    # Only new and changed keys are checked, so that a controller does not get a warning for each update.
    - name: changed
      expression: >-
        {
        {{- range $index, $place := list "label" "annotation" "pod template label" "pod template annotation" }}
        {{ if $index }}, {{ end }}{{ quote $place }}: variables.versions[0][{{ quote $place }}].filter(key, key.matches("^belay([.](dev|io))?/")
        && variables.versions[0][{{ quote $place }}][?key] != variables.versions[1][{{ quote $place }}][?key])
        {{- end }}
        }
    # A pod template can only opt out.
    - name: optsOut
      expression: >-
        string(variables.versions[0]["pod template annotation"][?"belay.dev/handover"].orValue("")).lowerAscii() == "off"
    - name: unknown
      expression: >-
        ["label", "annotation", "pod template label", "pod template annotation"].map(place,
        variables.changed[place].filter(key, !(key in variables.known[place])
        && !(place == "pod template annotation" && key == "belay.dev/handover" && variables.optsOut)).map(key, place + " " + string(key)).join(", "))
        .filter(text, text != "")
    # The new value of belay.dev/handover in lowercase, or "off" if it is unchanged.
    - name: handover
      expression: >-
        !variables.isNamespace && "belay.dev/handover" in variables.changed["annotation"]
        ? string(variables.versions[0]["annotation"]["belay.dev/handover"]).lowerAscii() : "off"
  validations:
    - expression: variables.unknown.size() == 0
      messageExpression: >-
        "belay: ignoring " + variables.unknown.join(", ") + "; check the spelling and location. Belay reads " +
        (variables.isNamespace ? "only the labels belay.dev/ignore and belay.dev/protect on a namespace"
        : "belay.dev/handover and belay.dev/deletion-cost in the workload's own metadata.annotations")
    - expression: >-
        !("belay.dev/handovers" in variables.changed["annotation"])
        || variables.versions[0]["annotation"]["belay.dev/handovers"].startsWith("[")
      message: "belay: the annotation belay.dev/handovers is Belay's record of restarts; to opt in, set belay.dev/handover"
    - expression: variables.handover in ["auto", "restart", "scale", "detach", "off"]
      message: "belay: the annotation belay.dev/handover has no effect, because its value is not Auto, Restart, Scale, Detach or Off"
    - expression: variables.handover == "off" || variables.supportsHandover
      message: "belay: the annotation belay.dev/handover has no effect, because only Deployments and Argo Rollouts support handovers"
    - expression: variables.handover == "off" || !variables.isExcluded
      messageExpression: >-
        "belay: the annotation belay.dev/handover has no effect, because Belay excludes namespace " + request.namespace
    {{- range list "belay.dev/ignore" "belay.dev/protect" }}
    - expression: >-
        !variables.isNamespace || !({{ quote . }} in variables.changed["label"])
        || variables.versions[0]["label"][{{ quote . }}] in ["true", "false"]
      message: "belay: the label {{ . }} has no effect unless its value is true, in lowercase"
    {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "belay.labels" (dict "root" .) | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Warn]
{{- end }}
