/**
 * Templates for the nodes and pods of scheduler_perf, the upstream Kubernetes scheduler benchmark: their sizes, labels
 * and scheduling constraints.
 */
import {
  type CSINode,
  type Node,
  type PersistentVolume,
  type PersistentVolumeClaim,
  type Pod,
  type PodSpec,
  bindCompletedAnnotation,
  type resourceV1,
} from '@flotilla/api';

export const zoneLabel = 'topology.kubernetes.io/zone';
export const rackLabel = 'topology.kubernetes.io/rack';
const hostname = 'kubernetes.io/hostname';
/** Pods that exist before the measurement are in `initialNamespace`. The measured pods are in `measuredNamespace`. */
export const initialNamespace = 'sched-0';
export const measuredNamespace = 'sched-1';
const bothNamespaces = [initialNamespace, measuredNamespace];

export interface NodeDraft {
  readonly zones?: readonly string[];
  readonly tainted?: boolean;
  /** The node's pod capacity. Default: 110. */
  readonly pods?: number;
  /**
   * If set, the node has a CSI driver. With `migrated`, the driver also handles in-tree AWS EBS volumes through CSI
   * migration.
   */
  readonly csi?: 'plain' | 'migrated';
  /** The number of nodes that share a value of `rackLabel`. */
  readonly rackSize?: number;
  /** The ResourceSlices of each node. */
  readonly slices?: readonly Pick<resourceV1.ResourceSliceSpec, 'devices' | 'sharedCounters'>[];
  /** Extended resources to add to the node's capacity, as quantities by resource name. */
  readonly extended?: Readonly<Record<string, string>>;
}

export function buildNode(
  name: string,
  index: number,
  { zones, tainted = false, pods = 110, extended, rackSize }: NodeDraft = {},
): Node {
  const zone = zones?.[index % zones.length];
  const now = new Date().toISOString().replace(/\.\d+Z$/, 'Z');
  const capacity = { cpu: '4', memory: '32Gi', pods: String(pods), ...extended };
  return {
    apiVersion: 'v1',
    kind: 'Node',
    metadata: {
      name,
      labels: {
        [hostname]: name,
        ...(zone !== undefined && { [zoneLabel]: zone }),
        ...(rackSize && { [rackLabel]: `rack-${Math.floor(index / rackSize)}` }),
      },
    },
    spec: { ...(tainted && { taints: [{ key: 'foo', effect: 'NoSchedule' }] }) },
    status: {
      capacity,
      allocatable: capacity,
      conditions: [{ type: 'Ready', status: 'True', lastHeartbeatTime: now, lastTransitionTime: now }],
    },
  };
}

const driver = 'ebs.csi.aws.com';

export function buildCsiNode(name: string, csi: NonNullable<NodeDraft['csi']>): CSINode {
  const annotations = { 'storage.alpha.kubernetes.io/migrated-plugins': 'kubernetes.io/aws-ebs' };
  return {
    apiVersion: 'storage.k8s.io/v1',
    kind: 'CSINode',
    metadata: { name, ...(csi === 'migrated' && { annotations }) },
    spec: { drivers: [{ name: driver, nodeID: name, topologyKeys: [], allocatable: { count: 39 } }] },
  };
}

/**
 * Builds a PersistentVolume and a PersistentVolumeClaim that are bound to each other. Both are named after the pod that
 * uses them.
 */
export function buildBoundVolumeAndClaim(
  name: string,
  namespace: string,
  kind: NonNullable<PodTemplate['volume']>,
): { readonly volume: PersistentVolume; readonly claim: PersistentVolumeClaim } {
  const [accessModes, size] = [['ReadOnlyMany'], { storage: '1Gi' }];
  const source =
    kind === 'csi' ? { csi: { driver, volumeHandle: name } } : { awsElasticBlockStore: { volumeID: name } };
  return {
    volume: {
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name },
      spec: { accessModes, capacity: size, claimRef: { namespace, name }, ...source },
    },
    claim: {
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { name, namespace, annotations: { [bindCompletedAnnotation]: 'yes' } },
      spec: { accessModes, resources: { requests: size }, volumeName: name, storageClassName: '' },
    },
  };
}

export interface PodTemplate {
  readonly finalizers?: readonly string[];
  /** If set, each pod gets its own PersistentVolumeClaim and PersistentVolume, of this volume type. */
  readonly volume?: 'inTree' | 'csi';
  /** If set, each pod gets its own ResourceClaim for these devices. */
  readonly devices?: resourceV1.DeviceClaim;
  /** If set, each `size` consecutive pods form a PodGroup. */
  readonly group?: { readonly size: number; readonly isBasic?: boolean; readonly isInOneRack?: boolean };
  readonly hostPort?: number;
  readonly limits?: Readonly<Record<string, string>>;
  readonly labels?: Readonly<Record<string, string>>;
  readonly spec?: Partial<PodSpec>;
  /**
   * The resource requests of the pod's only container. Use `{}` for no requests. Default: 100m of CPU and 500Mi of
   * memory.
   */
  readonly requests?: Readonly<Record<string, string>>;
}

export function buildPod(name: string, namespace: string, template: PodTemplate): Pod {
  const { labels, finalizers, volume, hostPort, limits, spec, requests = { cpu: '100m', memory: '500Mi' } } = template;
  const container = {
    name: 'pause',
    image: 'registry.k8s.io/pause:3.10',
    resources: { requests, ...(limits && { limits }) },
    ...(hostPort !== undefined && { ports: [{ containerPort: hostPort, hostPort }] }),
  };
  const volumes = volume && [{ name: 'data', persistentVolumeClaim: { claimName: name } }];
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, namespace, ...(labels && { labels }), ...(finalizers && { finalizers }) },
    spec: {
      containers: [container],
      ...(volumes && { volumes }),
      ...(template.devices && { resourceClaims: [{ name: 'devices', resourceClaimName: name }] }),
      ...spec,
    },
  };
}

/** The name of the PriorityClass for pods that preempt other pods. */
export const highClass = 'high';

export const oneDevice = { 'example.com/device': '1' };

const required = 'requiredDuringSchedulingIgnoredDuringExecution';
const preferred = 'preferredDuringSchedulingIgnoredDuringExecution';
const near = (color: string, topologyKey: string) => ({
  topologyKey,
  labelSelector: { matchLabels: { color } },
  namespaces: bothNamespaces,
});
const inTeams = (color: string) => ({
  topologyKey: hostname,
  labelSelector: { matchLabels: { color } },
  namespaceSelector: { matchLabels: { team: 'devops' } },
});
const spread = (whenUnsatisfiable: string) => [
  { maxSkew: 5, topologyKey: zoneLabel, whenUnsatisfiable, labelSelector: { matchLabels: { color: 'blue' } } },
];

export const templates = {
  plain: {},
  light: { requests: {} },
  labeled: { labels: { app: 'scheduler-perf' } },
  gated: { requests: {}, spec: { schedulingGates: [{ name: 'scheduler-perf' }] } },
  lowPriority: { requests: { cpu: '900m', memory: '500Mi' } },
  highPriority: { requests: { cpu: '3', memory: '500Mi' }, spec: { priorityClassName: highClass } },
  tooLarge: { requests: { cpu: '9', memory: '500Mi' }, spec: { priorityClassName: highClass } },
  affinity: {
    labels: { color: 'blue' },
    spec: { affinity: { podAffinity: { [required]: [near('blue', zoneLabel)] } } },
  },
  antiAffinity: {
    labels: { color: 'green' },
    spec: { affinity: { podAntiAffinity: { [required]: [near('green', hostname)] } } },
  },
  matchingAntiAffinity: { labels: { color: 'green' } },
  preferredAffinity: {
    labels: { color: 'red' },
    spec: {
      affinity: { podAffinity: { [preferred]: [{ weight: 1, podAffinityTerm: near('red', hostname) }] } },
    },
  },
  preferredAntiAffinity: {
    labels: { color: 'yellow' },
    spec: {
      affinity: { podAntiAffinity: { [preferred]: [{ weight: 1, podAffinityTerm: near('yellow', hostname) }] } },
    },
  },
  affinityInTeams: {
    labels: { color: 'green' },
    spec: { affinity: { podAffinity: { [required]: [{ ...inTeams('green'), topologyKey: zoneLabel }] } } },
  },
  antiAffinityInTeams: {
    labels: { color: 'green' },
    spec: { affinity: { podAntiAffinity: { [required]: [inTeams('green')] } } },
  },
  preferredAffinityInTeams: {
    labels: { color: 'green' },
    spec: { affinity: { podAffinity: { [preferred]: [{ weight: 1, podAffinityTerm: inTeams('green') }] } } },
  },
  preferredAntiAffinityInTeams: {
    labels: { color: 'green' },
    spec: { affinity: { podAntiAffinity: { [preferred]: [{ weight: 1, podAffinityTerm: inTeams('green') }] } } },
  },
  nodeAffinity: {
    spec: {
      affinity: {
        nodeAffinity: {
          [required]: {
            nodeSelectorTerms: [{ matchExpressions: [{ key: zoneLabel, operator: 'In', values: ['zone1', 'zone2'] }] }],
          },
        },
      },
    },
  },
  daemon: {
    requests: {},
    spec: {
      affinity: {
        nodeAffinity: {
          [required]: {
            nodeSelectorTerms: [
              { matchFields: [{ key: 'metadata.name', operator: 'In', values: ['scheduler-perf-node'] }] },
            ],
          },
        },
      },
    },
  },
  spread: { labels: { color: 'blue' }, spec: { topologySpreadConstraints: spread('DoNotSchedule') } },
  preferredSpread: { labels: { color: 'blue' }, spec: { topologySpreadConstraints: spread('ScheduleAnyway') } },
  inclusionPolicy: {
    labels: { foo: '' },
    spec: {
      topologySpreadConstraints: [
        {
          maxSkew: 1,
          topologyKey: hostname,
          whenUnsatisfiable: 'DoNotSchedule',
          labelSelector: { matchLabels: { foo: '' } },
          nodeTaintsPolicy: 'Honor',
        },
      ],
    },
  },
  gatedAffinity: {
    labels: { color: 'blue' },
    requests: {},
    spec: {
      schedulingGates: [{ name: 'scheduler-perf' }],
      affinity: { podAffinity: { [required]: [near('blue', hostname)] } },
    },
  },
  lightBlue: { labels: { color: 'blue' }, requests: {} },
  nearBlue: { requests: {}, spec: { affinity: { podAffinity: { [required]: [near('blue', hostname)] } } } },
  awayFromBlue: { requests: {}, spec: { affinity: { podAntiAffinity: { [required]: [near('blue', hostname)] } } } },
  withFinalizer: { requests: {}, finalizers: ['example.com/scheduler-perf'] },
  tenthOfNode: { requests: { cpu: '400m' } },
  mostOfNode: { requests: { cpu: '3', memory: '500Mi' } },
  hostPort: { hostPort: 80 },
  extended: { limits: oneDevice },
  inTreeVolume: { volume: 'inTree' },
  csiVolume: { volume: 'csi' },
  secretVolume: { spec: { volumes: [{ name: 'secret', secret: { secretName: 'secret' } }] } },
} as const satisfies Readonly<Record<string, PodTemplate>>;
