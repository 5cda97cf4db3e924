# Valid objects of every kind, from which the requests are mutated. A case gives each a name of its own.
# Those with `standing` in their name would affect other cases, or a controller of the API server writes to them: see seeds.ts.
apiVersion: v1
kind: Pod
metadata: {name: s, labels: {a: b}, annotations: {a: b}, ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: o, uid: u, controller: true}]}
spec:
  activeDeadlineSeconds: 100
  hostname: h
  subdomain: d
  nodeSelector: {a: b}
  os: {name: linux}
  schedulingGates: [{name: a}]
  readinessGates: [{conditionType: a.b/c}]
  imagePullSecrets: [{name: a}]
  hostAliases: [{ip: 192.0.2.1, hostnames: [a]}]
  dnsConfig: {nameservers: [192.0.2.1], searches: [a.b], options: [{name: ndots, value: "2"}]}
  resourceClaims: [{name: c, resourceClaimName: c}]
  resources: {requests: {cpu: "2", memory: 1Gi}, limits: {cpu: "4", memory: 2Gi}}
  tolerations: [{key: a, operator: Equal, value: b, effect: NoExecute, tolerationSeconds: 5}]
  topologySpreadConstraints: [{maxSkew: 1, minDomains: 2, topologyKey: z, whenUnsatisfiable: DoNotSchedule, nodeTaintsPolicy: Honor, matchLabelKeys: [a], labelSelector: {matchLabels: {c: d}}}]
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Gt, values: ["1"]}], matchFields: [{key: metadata.name, operator: In, values: [n]}]}]}
      preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, preference: {matchExpressions: [{key: a, operator: In, values: [b]}]}}]
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: z, namespaces: [a], mismatchLabelKeys: [a], labelSelector: {matchExpressions: [{key: c, operator: In, values: [d]}]}}]
      preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, podAffinityTerm: {topologyKey: z}}]
  securityContext: {runAsUser: 1, fsGroup: 1, supplementalGroups: [1], sysctls: [{name: net.core.somaxconn, value: "9"}], seccompProfile: {type: Localhost, localhostProfile: p}, appArmorProfile: {type: Localhost, localhostProfile: p}, seLinuxOptions: {level: s0}}
  initContainers: [{name: i, image: i, restartPolicy: Always}]
  containers:
  - name: c
    image: i:1
    ports: [{name: p, containerPort: 80, hostPort: 80, hostIP: 192.0.2.1}]
    restartPolicy: Never
    resizePolicy: [{resourceName: cpu, restartPolicy: NotRequired}]
    env: [{name: A, value: b}, {name: B, valueFrom: {fieldRef: {fieldPath: metadata.name}}}, {name: C, valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: 1m}}}, {name: D, valueFrom: {secretKeyRef: {name: a, key: b}}}, {name: E, valueFrom: {configMapKeyRef: {name: a, key: b}}}]
    envFrom: [{prefix: A, configMapRef: {name: a}}, {secretRef: {name: a}}]
    resources: {requests: {cpu: "1", memory: 1Mi}, limits: {cpu: "2", hugepages-2Mi: 2Mi, a.b/gpu: "1"}, claims: [{name: c}]}
    livenessProbe: {httpGet: {port: p, path: /, httpHeaders: [{name: A, value: b}]}}
    readinessProbe: {grpc: {port: 1}}
    startupProbe: {tcpSocket: {port: 1}}
    lifecycle: {preStop: {sleep: {seconds: 1}}, postStart: {exec: {command: [a]}}}
    securityContext: {allowPrivilegeEscalation: false, capabilities: {add: [NET_ADMIN]}, windowsOptions: null}
    volumeMounts: [{name: e, mountPath: /e, subPath: s, readOnly: true, recursiveReadOnly: Enabled}]
    volumeDevices: [{name: pvc, devicePath: /dev/a}]
  volumes:
  - {name: e, emptyDir: {sizeLimit: 1Mi}}
  - {name: pvc, persistentVolumeClaim: {claimName: a}}
status:
  phase: Running
  podIP: 192.0.2.1
  podIPs: [{ip: 192.0.2.1}]
  hostIP: 192.0.2.2
  hostIPs: [{ip: 192.0.2.2}]
  conditions: [{type: Ready, status: "True"}]
  resourceClaimStatuses: [{name: c, resourceClaimName: c}]
  containerStatuses: [{name: c, image: i, imageID: i, ready: true, restartCount: 0, state: {terminated: {exitCode: 0}}, user: {linux: {uid: 1, gid: 1}}}]
---
apiVersion: v1
kind: PodTemplate
metadata: {name: s}
template:
  spec:
    containers: [{name: c, image: i}]
    volumes:
    - {name: a, hostPath: {path: /a, type: Directory}}
    - {name: b, secret: {secretName: a, items: [{key: a, path: a, mode: 256}]}}
    - {name: c, configMap: {name: a}}
    - {name: d, downwardAPI: {items: [{path: a, fieldRef: {fieldPath: "metadata.labels['a']"}}, {path: b, resourceFieldRef: {containerName: c, resource: limits.memory}}]}}
    - {name: e, projected: {sources: [{serviceAccountToken: {path: t, expirationSeconds: 700}}, {secret: {name: a, items: [{key: a, path: a}]}}, {configMap: {name: a}}]}}
    - {name: f, csi: {driver: a.b, nodePublishSecretRef: {name: a}}}
    - {name: g, ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}}
    - {name: h, nfs: {server: a, path: /a}}
    - {name: i, iscsi: {targetPortal: a, iqn: "iqn.2001-04.com.example:a", lun: 1}}
    - {name: j, fc: {targetWWNs: [a], lun: 1}}
---
{apiVersion: v1, kind: Service, metadata: {name: s}, spec: {type: LoadBalancer, selector: {a: b}, externalTrafficPolicy: Local, externalIPs: [192.0.2.1], loadBalancerSourceRanges: [192.0.2.0/24], loadBalancerClass: a.b/c, sessionAffinity: ClientIP, sessionAffinityConfig: {clientIP: {timeoutSeconds: 5}}, trafficDistribution: PreferClose, ipFamilies: [IPv4], ports: [{name: a, port: 80, targetPort: p, appProtocol: http}, {name: b, port: 81}]}, status: {loadBalancer: {ingress: [{ip: 192.0.2.1, hostname: a.b, ports: [{port: 80, protocol: TCP}]}]}, conditions: [{type: A, status: "True", reason: R, message: m, lastTransitionTime: "2020-01-01T00:00:00Z"}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: headless}, spec: {clusterIP: None, selector: {a: b}}}
---
{apiVersion: v1, kind: Service, metadata: {name: external}, spec: {type: ExternalName, externalName: a.example}}
---
{apiVersion: v1, kind: Endpoints, metadata: {name: s}, subsets: [{addresses: [{ip: 192.0.2.1, hostname: a, nodeName: n}], notReadyAddresses: [{ip: 192.0.2.2}], ports: [{name: a, port: 1}]}]}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: s, finalizers: [a.b/c]}, data: {a: b}, binaryData: {c: YQ==}, immutable: true}
---
{apiVersion: v1, kind: Secret, metadata: {name: s}, type: kubernetes.io/tls, data: {tls.crt: YQ==, tls.key: YQ==}}
---
{apiVersion: v1, kind: Secret, metadata: {name: docker}, type: kubernetes.io/dockerconfigjson, data: {.dockerconfigjson: e30=}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: s}, secrets: [{name: a}], imagePullSecrets: [{name: a}]}
---
{apiVersion: v1, kind: Namespace, metadata: {name: s, labels: {pod-security.kubernetes.io/enforce: baseline}}, spec: {finalizers: [kubernetes]}, status: {phase: Active, conditions: [{type: A, status: "True"}]}}
---
{apiVersion: v1, kind: Node, metadata: {name: s}, spec: {podCIDR: 192.0.2.0/24, podCIDRs: [192.0.2.0/24], providerID: a, taints: [{key: a, value: b, effect: NoSchedule}]}, status: {capacity: {cpu: "1", pods: "1"}, addresses: [{type: InternalIP, address: 192.0.2.1}], conditions: [{type: Ready, status: "True"}], images: [{names: [a], sizeBytes: 1}], nodeInfo: {swap: {capacity: 1}}}}
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: s}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], storageClassName: a, mountOptions: [a], claimRef: {name: a, namespace: a}, csi: {driver: a.b, volumeHandle: h, nodeStageSecretRef: {name: a, namespace: a}}, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Exists}]}]}}}, status: {phase: Bound}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: s}, spec: {accessModes: [ReadWriteOnce], storageClassName: a, volumeAttributesClassName: a, selector: {matchLabels: {a: b}}, resources: {requests: {storage: 2Gi}}, dataSource: {apiGroup: a.b, kind: K, name: a}, dataSourceRef: {apiGroup: a.b, kind: K, name: a}}, status: {phase: Bound, accessModes: [ReadWriteOnce], capacity: {storage: 2Gi}, allocatedResources: {storage: 2Gi}, allocatedResourceStatuses: {storage: NodeResizePending}, conditions: [{type: Resizing, status: "True"}]}}
---
{apiVersion: v1, kind: LimitRange, metadata: {name: s, namespace: apart}, spec: {limits: [{type: Container, min: {cpu: 1m}, max: {cpu: "4"}, default: {cpu: "2"}, defaultRequest: {cpu: "1"}, maxLimitRequestRatio: {cpu: "4"}}, {type: PersistentVolumeClaim, max: {storage: 1Gi}}]}}
---
{apiVersion: v1, kind: ResourceQuota, metadata: {name: s, namespace: apart}, spec: {hard: {pods: "9", requests.cpu: "1"}, scopes: [NotBestEffort], scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: In, values: [a]}]}}, status: {hard: {pods: "9"}, used: {pods: "1"}}}
---
{apiVersion: v1, kind: Event, metadata: {name: s}, involvedObject: {kind: Pod, name: a, namespace: default}, reason: R, message: m, type: Normal, count: 1}
---
{apiVersion: events.k8s.io/v1, kind: Event, metadata: {name: s2}, regarding: {kind: Pod, name: a, namespace: default}, reason: R, note: m, type: Normal, action: A, reportingController: a.b/c, reportingInstance: i, eventTime: "2020-01-01T00:00:00.000000Z", series: {count: 2, lastObservedTime: "2020-01-01T00:00:00.000000Z"}}
---
{apiVersion: v1, kind: ReplicationController, metadata: {name: s}, spec: {selector: {a: b}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}, status: {replicas: 2, readyReplicas: 1}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: s}, spec: {strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}, selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}, status: {replicas: 2, readyReplicas: 1, collisionCount: 2, conditions: [{type: Available, status: "True"}]}}
---
{apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: s}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}, status: {replicas: 2, readyReplicas: 1}}
---
{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: s}, spec: {updateStrategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}, selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}, status: {numberReady: 1, collisionCount: 2}}
---
{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: s}, spec: {serviceName: a, ordinals: {start: 1}, persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}, updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 1, maxUnavailable: 2}}, volumeClaimTemplates: [{metadata: {name: d}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}], selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i, volumeMounts: [{name: d, mountPath: /d}]}]}}}, status: {replicas: 2, readyReplicas: 1}}
---
{apiVersion: apps/v1, kind: ControllerRevision, metadata: {name: s}, revision: 1, data: {a: b}}
---
{apiVersion: batch/v1, kind: Job, metadata: {name: s}, spec: {suspend: true, completionMode: Indexed, completions: 4, parallelism: 4, backoffLimitPerIndex: 1, maxFailedIndexes: 2, successPolicy: {rules: [{succeededIndexes: 0-2, succeededCount: 1}]}, podFailurePolicy: {rules: [{action: FailIndex, onExitCodes: {containerName: c, operator: In, values: [1, 2]}}, {action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}]}, template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}, status: {active: 1, succeeded: 1, failed: 1, ready: 1, completedIndexes: "1", failedIndexes: "2", startTime: "2020-01-01T00:00:00Z", uncountedTerminatedPods: {succeeded: [a], failed: [b]}, conditions: [{type: Suspended, status: "True"}]}}
---
{apiVersion: batch/v1, kind: CronJob, metadata: {name: s}, spec: {schedule: "* * * * *", timeZone: Etc/UTC, jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}}, status: {active: [{name: a}]}}
---
{apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, metadata: {name: v1}, spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}, maxReplicas: 3, targetCPUUtilizationPercentage: 5}, status: {currentReplicas: 1, desiredReplicas: 1}}
---
{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: s}, spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}, maxReplicas: 3, behavior: {scaleUp: {policies: [{type: Pods, value: 1, periodSeconds: 5}]}}, metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 5}}}, {type: Pods, pods: {metric: {name: a}, target: {type: AverageValue, averageValue: "1"}}}, {type: Object, object: {describedObject: {apiVersion: v1, kind: Service, name: a}, metric: {name: a}, target: {type: Value, value: "1"}}}, {type: External, external: {metric: {name: a}, target: {type: Value, value: "1"}}}, {type: ContainerResource, containerResource: {name: cpu, container: c, target: {type: Utilization, averageUtilization: 5}}}]}, status: {desiredReplicas: 1}}
---
{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: s}, spec: {minAvailable: 50%, selector: {matchLabels: {a: b}}}, status: {expectedPods: 1, conditions: [{type: A, status: "True", reason: R, message: m, lastTransitionTime: "2020-01-01T00:00:00Z"}]}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: s}, spec: {ingressClassName: a, defaultBackend: {resource: {apiGroup: a.b, kind: K, name: a}}, tls: [{hosts: [a.b], secretName: a}], rules: [{host: a.b, http: {paths: [{path: /a, pathType: Prefix, backend: {service: {name: a, port: {number: 80}}}}]}}]}, status: {loadBalancer: {ingress: [{ip: 192.0.2.1, hostname: a.b}]}}}
---
{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: s}, spec: {controller: a.b/c, parameters: {apiGroup: a.b, kind: K, name: a, scope: Namespace, namespace: a}}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: s}, spec: {podSelector: {}, policyTypes: [Ingress, Egress], ingress: [{ports: [{port: 80, endPort: 90}], from: [{ipBlock: {cidr: 192.0.2.0/24, except: [192.0.2.0/25]}}]}], egress: [{to: [{namespaceSelector: {matchLabels: {a: b}}}]}]}}
---
{apiVersion: networking.k8s.io/v1, kind: IPAddress, metadata: {name: 192.0.2.9}, spec: {parentRef: {group: a.b, resource: things, name: a, namespace: a}}}
---
{apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: {name: standing, finalizers: [networking.k8s.io/service-cidr-finalizer]}, spec: {cidrs: ["2001:db8::/112"]}}
---
{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: s}, addressType: IPv4, ports: [{name: a, port: 1}], endpoints: [{addresses: [192.0.2.1], hostname: a, nodeName: n, zone: z, hints: {forZones: [{name: z}], forNodes: [{name: n}]}}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: s}, rules: [{apiGroups: [""], resources: [pods], verbs: [get], resourceNames: [a]}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: s}, aggregationRule: {clusterRoleSelectors: [{matchLabels: {a: b}}]}, rules: [{nonResourceURLs: [/a], verbs: [get]}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: s}, roleRef: {kind: Role, name: s}, subjects: [{kind: ServiceAccount, name: a}, {kind: User, name: a}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: s}, roleRef: {kind: ClusterRole, name: s}, subjects: [{kind: ServiceAccount, name: a, namespace: a}, {kind: Group, name: a}]}
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: s}, provisioner: a.b/c, parameters: {a: b}, allowedTopologies: [{matchLabelExpressions: [{key: a, values: [b]}]}]}
---
{apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: s}, spec: {tokenRequests: [{audience: a, expirationSeconds: 700}], volumeLifecycleModes: [Ephemeral]}}
---
{apiVersion: storage.k8s.io/v1, kind: CSINode, metadata: {name: s}, spec: {drivers: [{name: a.b, nodeID: a, topologyKeys: [a], allocatable: {count: 1}}]}}
---
{apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, metadata: {name: s}, storageClassName: a, capacity: 1Gi, nodeTopology: {matchLabels: {a: b}}}
---
{apiVersion: storage.k8s.io/v1, kind: VolumeAttachment, metadata: {name: s}, spec: {attacher: a.b, nodeName: n, source: {persistentVolumeName: a}}, status: {attached: true, attachmentMetadata: {a: b}, attachError: {message: m}}}
---
{apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: {name: s}, driverName: a.b, parameters: {a: b}}
---
{apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: standing}, value: 5}
---
{apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: s}, handler: a, overhead: {podFixed: {cpu: 1m}}, scheduling: {nodeSelector: {a: b}, tolerations: [{key: a, operator: Exists}]}}
---
{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: s}, spec: {holderIdentity: a, leaseDurationSeconds: 5, renewTime: "2020-01-01T00:00:00.000000Z"}}
---
{apiVersion: certificates.k8s.io/v1, kind: CertificateSigningRequest, metadata: {name: s}, spec: {signerName: a.example/c, usages: [client auth], expirationSeconds: 700, request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlISk1IRUNBUUF3RHpFTk1Bc0dBMVVFQXd3RWMyVmxaREJaTUJNR0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSApBMElBQkYzUXRYSm9VK0FaWVNLaDYxL0tOYW1wYnZVNVhyWnhyYTdPOWlNZmVPN3BTa0I2Q1RhRVZ1SkFTVXAwCnpkVC9rd3k0SmN1Y0NoRUNLR2JGNG5WNFdBQ2dBREFLQmdncWhrak9QUVFEQWdOSUFEQkZBaUEyWWpGcG12aVMKelg1VUNpaGdEbVZ4YysrSUlzMkliSWlBK0h5aFVIcXoxQUloQUpCOUtzZ2pEcDQ4MjQ2VnBlYjZhTkN3NTgvawpDWk9USUZDTHZ0ejlCKzM1Ci0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo=}, status: {conditions: [{type: Failed, status: "True"}]}}
---
{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, metadata: {name: s}, webhooks: [{name: a.b.example, sideEffects: None, admissionReviewVersions: [v1], clientConfig: {service: {name: a, namespace: a, path: /a}}, matchConditions: [{name: a, expression: "false"}], rules: [{apiGroups: [none.example], apiVersions: [v1], resources: [things], operations: [CREATE]}]}]}
---
{apiVersion: admissionregistration.k8s.io/v1, kind: MutatingWebhookConfiguration, metadata: {name: s}, webhooks: [{name: a.b.example, sideEffects: None, admissionReviewVersions: [v1], clientConfig: {url: "https://127.0.0.1:1/a"}, rules: [{apiGroups: [none.example], apiVersions: [v1], resources: [things], operations: [CREATE]}]}]}
---
{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: standing}, spec: {paramKind: {apiVersion: v1, kind: ConfigMap}, matchConstraints: {resourceRules: [{apiGroups: [none.example], apiVersions: [v1], resources: [things], operations: [CREATE], resourceNames: [a]}]}, variables: [{name: v, expression: "1"}], validations: [{expression: "variables.v == 1", message: m, messageExpression: "'a'", reason: Invalid}], auditAnnotations: [{key: a, valueExpression: "'a'"}]}, status: {typeChecking: {expressionWarnings: [{fieldRef: spec.a, warning: w}]}}}
---
{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: s}, spec: {policyName: none, validationActions: [Deny], paramRef: {name: a, namespace: a, parameterNotFoundAction: Allow}, matchResources: {objectSelector: {matchLabels: {a: b}}}}}
---
{apiVersion: flowcontrol.apiserver.k8s.io/v1, kind: FlowSchema, metadata: {name: standing}, spec: {priorityLevelConfiguration: {name: global-default}, distinguisherMethod: {type: ByUser}, rules: [{subjects: [{kind: User, user: {name: nobody}}, {kind: ServiceAccount, serviceAccount: {name: a, namespace: a}}], resourceRules: [{verbs: [get], apiGroups: [a], resources: [a], namespaces: [a]}], nonResourceRules: [{verbs: [get], nonResourceURLs: [/a]}]}]}}
---
{apiVersion: flowcontrol.apiserver.k8s.io/v1, kind: PriorityLevelConfiguration, metadata: {name: standing}, spec: {type: Limited, limited: {nominalConcurrencyShares: 1, limitResponse: {type: Queue, queuing: {queues: 8, handSize: 2}}}}}
---
{apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: {name: s}, spec: {selectors: [{cel: {expression: "device.driver == 'a'"}}], config: [{opaque: {driver: a.b, parameters: {a: b}}}]}}
---
{apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: s}, spec: {devices: {requests: [{name: r, exactly: {deviceClassName: a, count: 2}}, {name: q, firstAvailable: [{name: a, deviceClassName: a}]}], constraints: [{requests: [r], matchAttribute: a.b/c}], config: [{requests: [r], opaque: {driver: a.b, parameters: {a: b}}}]}}, status: {allocation: {devices: {results: [{request: r, driver: a.b, pool: p, device: d}]}}, reservedFor: [{resource: pods, name: a, uid: u}], devices: [{driver: a.b, pool: p, device: d, networkData: {interfaceName: a, ips: [192.0.2.1/24]}}]}}
---
{apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: {name: s}, spec: {metadata: {labels: {a: b}}, spec: {devices: {requests: [{name: r, exactly: {deviceClassName: a}}]}}}}
---
{apiVersion: resource.k8s.io/v1, kind: ResourceSlice, metadata: {name: s}, spec: {driver: a.b, nodeName: n, pool: {name: p, generation: 1, resourceSliceCount: 1}, devices: [{name: d, attributes: {a: {version: 1.0.0}, b: {int: 1}}, capacity: {m: {value: 1Gi}}}]}}
---
{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: standings.a.example}, spec: {group: a.example, scope: Namespaced, names: {plural: standings, kind: Seed, shortNames: [sd], categories: [a]}, versions: [{name: v1, served: true, storage: true, selectableFields: [{jsonPath: .spec.s}], additionalPrinterColumns: [{name: S, type: string, jsonPath: .spec.s}], subresources: {status: {}, scale: {specReplicasPath: .spec.n, statusReplicasPath: .status.n}}, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, x-kubernetes-validations: [{rule: "self.n > 0", message: m, fieldPath: .n}], properties: {s: {type: string, pattern: ^a, maxLength: 5, default: a}, n: {type: integer, minimum: 0}, l: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k], items: {type: object, required: [k], properties: {k: {type: string}}}}}}}}}}]}}
---
{apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: v1.standing.example}, spec: {group: standing.example, version: v1, groupPriorityMinimum: 100, versionPriority: 1, insecureSkipTLSVerify: true, service: {name: a, namespace: a}}}
---
{apiVersion: authorization.k8s.io/v1, kind: SubjectAccessReview, metadata: {}, spec: {user: a, groups: [a], resourceAttributes: {verb: get, resource: pods, labelSelector: {requirements: [{key: a, operator: In, values: [b]}]}}}}
---
{apiVersion: authentication.k8s.io/v1, kind: TokenReview, metadata: {}, spec: {token: a}}
---
{apiVersion: authorization.k8s.io/v1, kind: LocalSubjectAccessReview, metadata: {}, spec: {user: a, resourceAttributes: {namespace: default, verb: get, resource: pods}}}
---
{apiVersion: authorization.k8s.io/v1, kind: SelfSubjectAccessReview, metadata: {}, spec: {nonResourceAttributes: {verb: get, path: /a}}}
---
{apiVersion: authorization.k8s.io/v1, kind: SelfSubjectRulesReview, metadata: {}, spec: {namespace: default}}
---
{apiVersion: authentication.k8s.io/v1, kind: SelfSubjectReview, metadata: {}}
---
{apiVersion: v1, kind: Pod, metadata: {name: s}, spec: {nodeName: n, containers: [{name: c, image: i, args: [a, b], resources: {requests: {cpu: 0.5}}}]}, status: {phase: Pending}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: s}, data: {a: b, c: d}}
---
{apiVersion: v1, kind: Secret, metadata: {name: s}, stringData: {a: b}}
---
{apiVersion: v1, kind: Service, metadata: {name: s}, spec: {selector: {a: b}, ports: [{port: 80}]}}
---
{apiVersion: batch/v1, kind: Job, metadata: {name: s}, spec: {template: {spec: {restartPolicy: OnFailure, containers: [{name: c, image: i}]}}}}
---
{apiVersion: c.example/v1, kind: Widget, metadata: {name: s, labels: {a: b}}, spec: {replicas: 2, max: 5, id: a, mode: Fast, port: 80, selector: {a: b}, limits: {a: 1}, tags: [a, b], args: [a], ports: [{name: a, port: 1}, {name: b, port: 2, protocol: UDP}], owner: {name: a}, timeout: 5s}, status: {replicas: 1, conditions: [{type: A, status: "True"}]}}
---
{apiVersion: c.example/v2, kind: Widget, metadata: {name: s}, spec: {replicas: 1, selector: {a: b}, ports: [{name: a, port: 1}], id: 1Gi}, status: {replicas: 1}}
---
{apiVersion: c.example/v1, kind: Gadget, metadata: {name: s}, spec: {free: {a: {b: [1, {c: d}]}}, note: a, ratio: 0.5, template: {apiVersion: v1, kind: Pod, metadata: {name: a, labels: {a: b}}, spec: {a: b}}, groups: {a: {members: [a]}}}, status: {phase: a}}
---
{apiVersion: scheduling.k8s.io/v1beta1, kind: PodGroup, metadata: {name: s}, spec: {workloadRef: {workloadName: a, templateName: a}, schedulingPolicy: {gang: {minCount: 2}}, schedulingConstraints: {topology: [{key: a}]}}, status: {conditions: [{type: A, status: "True", reason: R, message: m, lastTransitionTime: "2020-01-01T00:00:00Z"}]}}
---
{apiVersion: scheduling.k8s.io/v1beta1, kind: Workload, metadata: {name: s}, spec: {controllerRef: {apiGroup: batch, kind: Job, name: a}, podGroupTemplates: [{name: a, schedulingPolicy: {gang: {minCount: 2}}, disruptionMode: {all: {}}}, {name: b, schedulingPolicy: {basic: {}}}]}}
---
{apiVersion: resource.k8s.io/v1, kind: DeviceTaintRule, metadata: {name: s}, spec: {deviceSelector: {driver: a.example, pool: a, device: a}, taint: {key: a, value: b, effect: NoSchedule, timeAdded: "2020-01-01T00:00:00Z"}}, status: {conditions: [{type: A, status: "True", reason: R, message: m, lastTransitionTime: "2020-01-01T00:00:00Z"}]}}
---
{apiVersion: certificates.k8s.io/v1, kind: ClusterTrustBundle, metadata: {name: s}, spec: {trustBundle: "-----BEGIN CERTIFICATE-----\nMIHsMIGfoAMCAQICFC6SLfWuaHBXxMcLDQsqMtrSui1PMAUGAytlcDAMMQowCAYD\nVQQDDAFhMB4XDTI3MDEwODEzMjAyM1oXDTM3MDEwNTEzMjAyM1owDDEKMAgGA1UE\nAwwBYTAqMAUGAytlcAMhAGbcbobdtpnZt8Vrw0tOsANBEWazumRlk4uVVV4SC9xQ\noxMwETAPBgNVHRMBAf8EBTADAQH/MAUGAytlcANBAGIcmDrSUNVfhn5W0Nce4kOT\nMDMnihhFOnBICo6c7XhBTxtqlLFhFXHv7xLrrFREltuf/XQNpO8pG9F+W035agA=\n-----END CERTIFICATE-----\n"}}
---
{apiVersion: certificates.k8s.io/v1, kind: PodCertificateRequest, metadata: {name: s}, spec: {signerName: a.example/c, podName: a, podUID: a, serviceAccountName: a, serviceAccountUID: a, nodeName: a, nodeUID: a, unverifiedUserAnnotations: {a.example/a: b}, stubPKCS10Request: MIGLMD8CAQAwDDEKMAgGA1UEAwwBeDAqMAUGAytlcAMhAGbcbobdtpnZt8Vrw0tOsANBEWazumRlk4uVVV4SC9xQoAAwBQYDK2VwA0EAjRX2JZMf5TBhu5a8pw/j4UEMAh+p4vZ5Clc9NkJXUn/InJYDZ0jV6vXbc1aVwqcFjztPdK+JTrJRSZ2hV9yyDw==}, status: {conditions: [{type: Denied, status: "True", reason: R, message: m, lastTransitionTime: "2020-01-01T00:00:00Z"}]}}
---
{apiVersion: storagemigration.k8s.io/v1, kind: StorageVersionMigration, metadata: {name: s}, spec: {resource: {group: apps, resource: deployments}}, status: {conditions: [{type: Running, status: "True", reason: R, message: m, lastTransitionTime: "2020-01-01T00:00:00Z"}]}}
