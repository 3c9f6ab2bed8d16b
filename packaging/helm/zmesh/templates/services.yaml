# For clients. Each connection stays at one node, and any node serves all topics.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "zmesh.labels" . | nindent 4 }}
  {{- with .Values.serviceAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector:
    {{- include "zmesh.labels" . | nindent 4 }}
  ports:
    - name: client
      port: 5555
      targetPort: client
---
# The addresses of all nodes, by which they find each other.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels:
    {{- include "zmesh.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # A node is ready only after it has found the others.
  publishNotReadyAddresses: true
  selector:
    {{- include "zmesh.labels" . | nindent 4 }}
  ports:
    - name: client
      port: 5555
    - name: gossip
      port: 5556
    - name: link
      port: 5557
{{- range until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" (include "zmesh.nodes" $) . }}
---
# An address of one node that stays when its pod is replaced.
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}
  labels:
    {{- include "zmesh.labels" $ | nindent 4 }}
  {{- with ($.Values.uplinkIngress | default dict).serviceAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  publishNotReadyAddresses: true
  selector:
    {{- include "zmesh.labels" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - name: client
      port: 5555
    - name: gossip
      port: 5556
{{- end }}
