{{- /* With --reuse-values, the values of an older chart lack the newer ones. */}}
{{- $settings := .Values.settings | default dict | deepCopy }}
{{- if and (gt (int .Values.edition) 1) (not (hasKey $settings "edition")) }}
{{- $_ := set $settings "edition" (int .Values.edition | toString) }}
{{- end }}
{{- if .Values.recommendedSettings }}
{{- include "zmesh.recommend" (dict "settings" $settings "replicas" .Values.replicas) }}
{{- end }}
{{- $preStopSeconds := 5 }}
{{- $persistence := .Values.persistence | default dict }}
{{- $nodes := include "zmesh.nodes" . }}
{{- $isMesh := gt (int .Values.replicas) 1 }}
{{- if and $persistence.enabled (hasKey $settings "data-dir") }}
{{- fail "with persistence.enabled, the chart sets data-dir: remove settings.data-dir" }}
{{- end }}
{{- if and .Values.clientsSecret (hasKey $settings "clients") }}
{{- fail "with clientsSecret, the chart sets clients: remove settings.clients" }}
{{- end }}
{{- if and .Release.IsUpgrade .Values.keySecret (not (hasKey $settings "plain-nodes")) }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $nodes }}
{{- if and $running (not (contains "\"ZMESH_KEY\"" (toJson $running.spec.template.spec.containers))) }}
{{- fail "the running nodes have no key, so keySecret would split the mesh and lose tasks: set settings.plain-nodes=allow, as in 'Give a running mesh a key' in docs/kubernetes.md, or settings.plain-nodes=refuse to accept that" }}
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $nodes }}
  labels:
    {{- include "zmesh.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}-nodes
  replicas: {{ .Values.replicas }}
  # Nodes find each other in any order. Upgrades still replace one after the other.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds | default 30 }}
  selector:
    matchLabels:
      {{- include "zmesh.labels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "zmesh.labels" . | nindent 8 }}
        {{- with omit (.Values.podLabels | default dict) "app.kubernetes.io/name" "app.kubernetes.io/instance" }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      # Kubernetes would set variables such as ZMESH_PORT, which are settings of a node.
      enableServiceLinks: false
      {{- range $name := list "imagePullSecrets" "nodeSelector" "affinity" "tolerations" "priorityClassName" }}
      {{- with get $.Values $name }}
      {{ $name }}:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      automountServiceAccountToken: false
      # This includes preStop. A node needs a moment to end after it has drained.
      terminationGracePeriodSeconds: {{ add $preStopSeconds .Values.drainTimeoutSeconds 15 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "zmesh.labels" . | nindent 14 }}
      {{- if not .Values.affinity }}
      # A second constraint would disable the first one on hosts without a zone.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    {{- include "zmesh.labels" . | nindent 20 }}
      {{- end }}
      containers:
        - name: zmesh
          image: "{{ .Values.image.repository }}:{{ include "zmesh.text" (.Values.image.tag | default .Chart.AppVersion) }}"
          args: [node]
          terminationMessagePolicy: FallbackToLogsOnError
          env:
            - name: ZMESH_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: ZMESH_ADVERTISE
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            # IPv4 and IPv6.
            - name: ZMESH_BIND
              value: "::"
            # DNS may cache for 30 s that the first name has no addresses yet. The others always have one.
            - name: ZMESH_SEED
              value: "{{ .Release.Name }}-nodes:5556{{ if $isMesh }},{{ $nodes }}-0:5556,{{ $nodes }}-1:5556{{ end }}"
            {{- if and $isMesh (not (hasKey $settings "join-timeout")) }}
            # A pod that starts alone would accept messages that reach no other one.
            - name: ZMESH_JOIN_TIMEOUT
              value: 60s
            {{- end }}
            {{- if not (hasKey $settings "zone") }}
            # Kubernetes 1.35 and later give a pod the zone of its host.
            - name: ZMESH_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            {{- end }}
            {{- if $persistence.enabled }}
            - name: ZMESH_DATA_DIR
              value: /var/lib/zmesh
            {{- end }}
            {{- if .Values.clientsSecret }}
            - name: ZMESH_CLIENTS
              value: /etc/zmesh-clients
            {{- end }}
            {{- if not $settings.cluster }}
            # One Prometheus can watch several releases, and a pod can get the address of another one.
            - name: ZMESH_CLUSTER
              value: {{ printf "%s.%s" .Release.Name .Release.Namespace | trunc 64 | quote }}
            {{- end }}
            - name: ZMESH_DRAIN_TIMEOUT
              value: "{{ .Values.drainTimeoutSeconds }}s"
            {{- if .Values.keySecret }}
            - name: ZMESH_KEY
              value: /etc/zmesh/{{ join ",/etc/zmesh/" (.Values.keys | default (list "mesh.key_secret")) }}
            {{- end }}
            {{- range $name, $value := $settings }}
            - name: ZMESH_{{ $name | upper | replace "-" "_" }}
              value: {{ include "zmesh.text" $value | quote }}
            {{- end }}
          ports:
            - name: client
              containerPort: 5555
            - name: gossip
              containerPort: 5556
            - name: link
              containerPort: 5557
          # Kubernetes needs a moment to take the pod out of its Service. Until then, clients that
          # leave a draining node could be sent back to it.
          lifecycle:
            preStop:
              {{- if semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version }}
              sleep:
                seconds: {{ $preStopSeconds }}
              {{- else }}
              # In an image without this command, the hook fails, and the drain begins at once.
              exec:
                command: [sleep, "{{ $preStopSeconds }}"]
              {{- end }}
          readinessProbe:
            httpGet:
              path: /readyz
              port: client
            periodSeconds: 2
          # A node answers only after it has verified and read its disk.
          startupProbe:
            httpGet:
              path: /livez
              port: client
            periodSeconds: 1
            failureThreshold: 600
          livenessProbe:
            httpGet:
              path: /livez
              port: client
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources:
            {{- .Values.resources | default (dict "requests" (dict "cpu" "100m" "memory" "128Mi")) | toYaml | nindent 12 }}
          {{- if or .Values.keySecret .Values.clientsSecret $persistence.enabled .Values.extraVolumeMounts }}
          volumeMounts:
            {{- if .Values.keySecret }}
            - name: key
              mountPath: /etc/zmesh
              readOnly: true
            {{- end }}
            {{- if .Values.clientsSecret }}
            - name: clients
              mountPath: /etc/zmesh-clients
              readOnly: true
            {{- end }}
            {{- if $persistence.enabled }}
            - name: data
              mountPath: /var/lib/zmesh
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- end }}
      {{- if or .Values.keySecret .Values.clientsSecret .Values.extraVolumes }}
      volumes:
        {{- range $name, $secret := dict "key" .Values.keySecret "clients" .Values.clientsSecret }}
        {{- if $secret }}
        - name: {{ $name }}
          secret:
            secretName: {{ $secret | quote }}
            defaultMode: 0400
        {{- end }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
  {{- if $persistence.enabled }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ $persistence.size | default "8Gi" }}
  {{- end }}
