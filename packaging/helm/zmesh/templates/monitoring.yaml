{{- $monitoring := .Values.monitoring | default dict }}
{{- define "zmesh.monitoring" }}
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "zmesh.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
{{- if $monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{- include "zmesh.monitoring" . }}
spec:
  # The alert rules need a job whose name begins with zmesh.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "zmesh.labels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: client
      interval: 15s
      {{- with $monitoring.passwordSecret }}
      authorization:
        type: Bearer
        credentials:
          name: {{ . | quote }}
          key: password
      {{- end }}
      # Nodes label their series with cluster and node themselves.
      honorLabels: true
      relabelings:
        # A node that does not respond cannot report its cluster.
        - targetLabel: cluster
          action: replace
          replacement: {{ include "zmesh.text" ((.Values.settings).cluster | default (printf "%s.%s" .Release.Name .Release.Namespace | trunc 64)) | quote }}
{{- end }}
{{- if and (or $monitoring.rules $monitoring.dashboards) (.Files.Get "files/alerts.yml" | hasPrefix "../") }}
{{- fail "this checkout has no symbolic links: use the packaged chart, or clone with `git clone -c core.symlinks=true`" }}
{{- end }}
{{- if $monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{- include "zmesh.monitoring" . }}
spec:
  groups:
    {{- range list "recording" "alerts" }}
    {{- ($.Files.Get (printf "files/%s.yml" .) | fromYaml).groups | toYaml | nindent 4 }}
    {{- end }}
{{- end }}
{{- if $monitoring.dashboards }}
---
apiVersion: v1
kind: ConfigMap
{{- include "zmesh.monitoring" . }}
    grafana_dashboard: "1"
data:
  {{- range $path, $_ := .Files.Glob "files/*.json" }}
  zmesh-{{ base $path }}: {{ $.Files.Get $path | quote }}
  {{- end }}
{{- end }}
