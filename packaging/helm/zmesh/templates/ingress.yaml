{{- $ingress := .Values.uplinkIngress | default dict }}
{{- if $ingress.host }}
{{- if not .Values.keySecret }}
{{- fail "uplinkIngress needs a mesh with a key: set keySecret" }}
{{- end }}
# For edges. Each node has its own path, because an uplink resumes only at the same node. At these
# paths, a node serves nothing but encrypted uplinks.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ .Release.Name }}-uplink
  labels:
    {{- include "zmesh.labels" . | nindent 4 }}
  {{- with $ingress.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - hosts: [{{ quote $ingress.host }}]
      {{- with $ingress.tlsSecret }}
      secretName: {{ quote . }}
      {{- end }}
  rules:
    - host: {{ quote $ingress.host }}
      http:
        paths:
          {{- range until (int .Values.replicas) }}
          - path: /zmesh-uplink/{{ . }}
            pathType: Exact
            backend:
              service:
                name: {{ include "zmesh.nodes" $ }}-{{ . }}
                port:
                  name: client
          {{- end }}
{{- end }}
