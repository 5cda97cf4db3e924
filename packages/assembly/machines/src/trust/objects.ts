/**
 * Defines the API objects that machines need in order to join: kubeadm's ConfigMaps and RBAC bindings, with the same
 * names as in kubeadm, and a few objects specific to Flotilla.
 */
import {
  type KubeObject,
  addonSettings,
  addressSettings,
  configMaps,
  externalIpAllowList,
  gitVersion,
  type rbacV1,
  roleBindings,
  roles,
  serverTokens,
  statusPath,
} from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import {
  type WantedObject,
  bindClusterRole,
  grantClusterRole,
  groupSubject,
  userSubject,
} from '@flotilla/cluster/objects';
import { sharedImagesMap } from '@flotilla/oci/shared-images';
import { dataPlaneUsers } from '../requirements.ts';
import { type ClusterInfo, clusterInfo, clusterInfoKubeconfig, flotillaConfig } from './cluster-info.ts';
import { workerTokenGroup } from './tokens.ts';

export interface JoinSettings {
  readonly clusterName: string;
  readonly serviceCidr: string;
  readonly podCidr: string | undefined;
  /** ClusterIP of the Service `kube-dns`. */
  readonly dnsAddress: string | undefined;
  readonly virtualAddress?: string | undefined;
}

const apiGroup = 'rbac.authorization.k8s.io';
const [workerTokens, allNodes] = [groupSubject(workerTokenGroup), groupSubject('system:nodes')];
const [dns, proxy] = [userSubject(dataPlaneUsers.dns), userSubject(dataPlaneUsers.proxy)];
const certificateRole = 'system:certificates.k8s.io:certificatesigningrequests';

/** Returns a Role and a RoleBinding that allow the subjects to read one ConfigMap. */
function readers(
  name: string,
  map: { readonly namespace: string; readonly name: string },
  subjects: readonly rbacV1.Subject[],
  verbs = ['get'],
): readonly WantedObject[] {
  const metadata = { namespace: map.namespace, name };
  const rules = [{ verbs, apiGroups: [''], resources: ['configmaps'], resourceNames: [map.name] }];
  return [
    { type: roles, object: { metadata, rules } },
    { type: roleBindings, object: { metadata, roleRef: { apiGroup, kind: 'Role', name }, subjects } },
  ];
}

export const statusReport = { namespace: 'kube-system', name: 'flotilla-status' };
export const snapshotSchedule = { namespace: 'kube-system', name: 'flotilla-snapshots' };
const kubeadmConfig = { namespace: 'kube-system', name: 'kubeadm-config' };
const kubeletConfig = { namespace: 'kube-system', name: 'kubelet-config' };

const rights: readonly WantedObject[] = [
  ...readers('kubeadm:bootstrap-signer-clusterinfo', clusterInfo, [userSubject('system:anonymous')]),
  ...readers('kubeadm:nodes-kubeadm-config', kubeadmConfig, [workerTokens, allNodes]),
  ...readers('kubeadm:kubelet-config', kubeletConfig, [workerTokens, allNodes]),
  ...readers('flotilla:config', flotillaConfig, [workerTokens, allNodes]),
  ...readers('flotilla:status', statusReport, [allNodes]),
  ...grantClusterRole('flotilla:read-elections', allNodes, [
    { verbs: ['get'], nonResourceURLs: ['/flotilla/elections'] },
  ]),
  ...grantClusterRole('flotilla:read-findings', allNodes, [{ verbs: ['get'], nonResourceURLs: [statusPath] }]),
  ...readers('flotilla:snapshots', snapshotSchedule, [allNodes]),
  ...readers('flotilla:addons', addonSettings, [allNodes], ['get', 'list', 'watch']),
  ...readers('flotilla:external-ips', externalIpAllowList, [allNodes, proxy], ['get', 'list', 'watch']),
  ...readers('flotilla:addresses', addressSettings, [allNodes, proxy], ['get', 'list', 'watch']),
  ...grantClusterRole('kubeadm:get-nodes', workerTokens, [{ verbs: ['get'], apiGroups: [''], resources: ['nodes'] }]),
  bindClusterRole('kubeadm:kubelet-bootstrap', 'system:node-bootstrapper', workerTokens),
  bindClusterRole('kubeadm:node-autoapprove-bootstrap', `${certificateRole}:nodeclient`, workerTokens),
  bindClusterRole('kubeadm:node-autoapprove-certificate-rotation', `${certificateRole}:selfnodeclient`, allNodes),
  bindClusterRole(
    'flotilla:kubelet-serving-approver',
    'system:certificates.k8s.io:kubelet-serving-approver',
    userSubject('system:kube-controller-manager'),
  ),
  ...grantClusterRole('flotilla:server-keys', groupSubject(serverTokens.group), [
    { verbs: ['post'], nonResourceURLs: [serverTokens.path] },
  ]),
  ...readers('flotilla:shared-images', sharedImagesMap, [allNodes]),
  ...grantClusterRole('flotilla:shared-images', allNodes, [
    { verbs: ['get'], nonResourceURLs: ['/flotilla/images/*'] },
  ]),
  ...grantClusterRole('flotilla:data-plane-users', allNodes, [
    { verbs: ['impersonate'], apiGroups: [''], resources: ['users'], resourceNames: [dns.name, proxy.name] },
  ]),
  // Both check the tokens of those who read their metrics.
  bindClusterRole('flotilla:dns-metrics', 'system:auth-delegator', dns),
  bindClusterRole('flotilla:proxy-metrics', 'system:auth-delegator', proxy),
  // The pod network, the kubelet and the commands on a worker read these with the node's certificate.
  ...grantClusterRole('flotilla:node-network', allNodes, [
    {
      verbs: ['list', 'watch'],
      apiGroups: [''],
      resources: ['namespaces', 'nodes', 'persistentvolumes', 'pods', 'services'],
    },
    { verbs: ['list', 'watch'], apiGroups: ['discovery.k8s.io'], resources: ['endpointslices'] },
    { verbs: ['list', 'watch'], apiGroups: ['networking.k8s.io'], resources: ['networkpolicies', 'servicecidrs'] },
  ]),
];

/**
 * Returns all objects that machines need in order to join. `cluster-info` is last, because tokens can be used as soon
 * as it exists.
 */
export function joinObjects(settings: JoinSettings, info: ClusterInfo): readonly WantedObject[] {
  const { podCidr = '', serviceCidr, virtualAddress = '' } = settings;
  const configMap = (metadata: KubeObject['metadata'], data: Record<string, string>): WantedObject => ({
    type: configMaps,
    object: { metadata, data },
  });
  return [
    ...rights,
    configMap(flotillaConfig, { podCidr, serviceCidr, virtualAddress }),
    // These settings expose the least, in case the ConfigMap was deleted. `flotilla init` widens them for a new cluster.
    { ...configMap(addressSettings, { loadBalancers: 'cluster', nodePorts: 'cluster' }), isEditable: true },
    configMap(kubeadmConfig, { ClusterConfiguration: clusterConfiguration(settings) }),
    { ...configMap(kubeletConfig, { kubelet: kubeletConfiguration(settings) }), isEditable: true },
    ...[statusReport, snapshotSchedule].map((metadata) => ({ ...configMap(metadata, {}), isEditable: true })),
    configMap(clusterInfo, { kubeconfig: clusterInfoKubeconfig(info) }),
  ];
}

function clusterConfiguration({ clusterName, serviceCidr, podCidr = '' }: JoinSettings): string {
  return `apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
clusterName: "${clusterName}"
kubernetesVersion: ${gitVersion}
networking:
  dnsDomain: cluster.local
  podSubnet: "${podCidr}"
  serviceSubnet: "${serviceCidr}"
proxy:
  disabled: true
`;
}

/**
 * Returns the KubeletConfiguration for nodes that join with kubeadm. It has kubeadm's defaults, except that the serving
 * certificate is issued by the cluster instead of being self-signed.
 */
function kubeletConfiguration({ dnsAddress = '' }: JoinSettings): string {
  return `apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication:
  anonymous:
    enabled: false
  webhook:
    enabled: true
  x509:
    clientCAFile: /etc/kubernetes/pki/ca.crt
authorization:
  mode: Webhook
cgroupDriver: systemd
clusterDNS: [${dnsAddress}]
clusterDomain: cluster.local
healthzBindAddress: 127.0.0.1
healthzPort: 10248
rotateCertificates: true
serverTLSBootstrap: true
staticPodPath: /etc/kubernetes/manifests
`;
}

/**
 * Sets one key in the ConfigMap `kube-system/flotilla-status`. The value of `members` is a `MemberReport[]` as JSON,
 * that of `backups` is a `BackupReport` as JSON, and that of `lastBackup` is a timestamp.
 */
export async function publishStatusReport(
  api: ApiClient,
  key: 'members' | 'backups' | 'lastBackup',
  value: string,
  signal: AbortSignal,
): Promise<void> {
  const patch = { type: 'application/merge-patch+json', body: { data: { [key]: value } } } as const;
  await api.resource(configMaps).patch(statusReport, patch, { signal });
}
