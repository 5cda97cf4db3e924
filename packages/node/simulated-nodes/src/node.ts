/** Builds the Node object of a simulated node. */
import {
  type Node,
  type NodeCondition,
  deadNodeAnnotation,
  declaredFeatures,
  gitVersion,
  timestamp,
} from '@flotilla/api';

export interface Machine {
  readonly name: string;
  readonly ordinal: number;
  readonly zone: string | undefined;
  readonly rack: string | undefined;
  readonly cpu: string;
  readonly memory: string;
  readonly pods: number;
  /** True if someone else created the Node. It keeps its own resources, and is not created again after its deletion. */
  readonly isAdopted?: boolean;
}

const runtimeVersion = 'simulated://0.3.0';

/** Returns true if a Node has kwok's annotation, and was not registered by a simulation. */
export function isAdoptable({ metadata, status }: Node): boolean {
  return (
    metadata.annotations?.['kwok.x-k8s.io/node'] === 'fake' &&
    status?.nodeInfo?.containerRuntimeVersion !== runtimeVersion
  );
}

/**
 * Returns the IP address of the simulated node with the given number. Each node gets a distinct address in
 * 10.128.0.0/10, on which nothing listens.
 */
export function simulatedHostIp(ordinal: number): string {
  return `10.${128 + ((ordinal >> 16) & 63)}.${(ordinal >> 8) & 255}.${ordinal & 255}`;
}

const fine: readonly (readonly [type: string, status: string, reason: string, message: string])[] = [
  ['MemoryPressure', 'False', 'KubeletHasSufficientMemory', 'kubelet has sufficient memory available'],
  ['DiskPressure', 'False', 'KubeletHasNoDiskPressure', 'kubelet has no disk pressure'],
  ['PIDPressure', 'False', 'KubeletHasSufficientPID', 'kubelet has sufficient PID available'],
  ['Ready', 'True', 'KubeletReady', 'kubelet is posting ready status'],
];

/**
 * Returns the conditions of a healthy node. A condition whose status equals that in `known` keeps its
 * `lastTransitionTime`.
 */
export function nodeConditions(known: readonly NodeCondition[], nowMs: number): readonly NodeCondition[] {
  const now = timestamp(nowMs);
  return fine.map(([type, status, reason, message]) => {
    const old = known.find((condition) => condition.type === type);
    const lastTransitionTime = old?.status === status ? old.lastTransitionTime : now;
    return { type, status, reason, message, lastHeartbeatTime: now, lastTransitionTime };
  });
}

export const isDead = (node: Node | undefined): boolean => node?.metadata.annotations?.[deadNodeAnnotation] === 'true';

/** Returns the conditions that the node controller gives a silent node. */
export function deadConditions(nowMs: number): readonly NodeCondition[] {
  const unknown = { status: 'Unknown', reason: 'NodeStatusUnknown', message: 'Kubelet stopped posting node status.' };
  return nodeConditions([], nowMs).map((condition) => ({ ...condition, ...unknown }));
}

export function nodeObject({ name, ordinal, zone, rack, cpu, memory, pods }: Machine, nowMs: number): Node {
  const resources = { cpu, memory, pods: String(pods), 'ephemeral-storage': '1Ti' };
  const labels = {
    'kubernetes.io/hostname': name,
    'kubernetes.io/os': 'linux',
    'kubernetes.io/arch': 'amd64',
    type: 'kwok',
    ...(zone !== undefined && { 'topology.kubernetes.io/zone': zone }),
    ...(rack !== undefined && { rack }),
  };
  return {
    apiVersion: 'v1',
    kind: 'Node',
    metadata: { name, labels, annotations: { 'kwok.x-k8s.io/node': 'fake', 'node.alpha.kubernetes.io/ttl': '0' } },
    spec: {},
    status: {
      capacity: resources,
      allocatable: resources,
      conditions: nodeConditions([], nowMs),
      declaredFeatures,
      addresses: [
        { type: 'InternalIP', address: simulatedHostIp(ordinal) },
        { type: 'Hostname', address: name },
      ],
      nodeInfo: {
        architecture: 'amd64',
        bootID: '',
        containerRuntimeVersion: runtimeVersion,
        kernelVersion: '',
        kubeProxyVersion: '',
        kubeletVersion: gitVersion,
        machineID: '',
        operatingSystem: 'linux',
        osImage: 'simulated',
        systemUUID: '',
      },
    },
  };
}
