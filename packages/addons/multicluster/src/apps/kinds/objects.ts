/** The kinds of `apps.clusternet.io`. docs/multicluster.md lists the fields that Clusternet does not have. */
import type { Condition, KubeObject, LabelSelector, PodTemplateSpec, Toleration } from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';
import { type Feed, appsGroup } from './feed.ts';

/** The namespace of all Manifests. */
export const reservedNamespace = 'clusternet-reserved';
/** Maximum size of a template as JSON: a full ConfigMap fits, and its base64 stays below the store's 1.5 MiB. */
export const templateMaxBytes = 1_100_000;
/** Maximum length of a text in a status. */
export const textMaxLength = 1024;

export interface Manifest extends KubeObject {
  readonly template: KubeObject;
}

/** The fields of a template that matter if it is divisible. */
export interface Workload extends KubeObject {
  readonly spec?: {
    readonly replicas?: number;
    readonly selector?: LabelSelector;
    readonly template?: PodTemplateSpec;
  };
}

export interface Subscriber {
  readonly clusterAffinity: LabelSelector;
  readonly weight?: number;
  readonly subGroupStrategy?: { readonly minClusters: number };
}

export interface SubscriptionSpec {
  readonly feeds: readonly Feed[];
  readonly subscribers: readonly Subscriber[];
  readonly schedulingStrategy?: 'Replication' | 'Dividing';
  readonly dividingScheduling?: { readonly type?: 'Static' | 'Dynamic' };
  readonly schedulingBySubGroup?: boolean;
  /** Among the waiting Subscriptions of a namespace, the highest is scheduled first. Default: 0. */
  readonly priority?: number;
  readonly clusterTolerations?: readonly Toleration[];
  readonly rollout?: { readonly maxConcurrentClusters?: number };
  readonly preserveResourcesOnDeletion?: boolean;
}

export const replicaCounters = [
  'replicas',
  'readyReplicas',
  'updatedReplicas',
  'currentReplicas',
  'availableReplicas',
  'unavailableReplicas',
  'active',
  'succeeded',
  'failed',
] as const;
export type ReplicaStatus = Readonly<Partial<Record<(typeof replicaCounters)[number], number>>>;

export interface FeedStatus {
  readonly available: boolean;
  readonly replicaStatus: ReplicaStatus;
}

export interface AggregatedStatus extends Feed {
  readonly feedStatusSummary: FeedStatus;
  readonly feedStatusDetails?: readonly (FeedStatus & { readonly clusterId: string; readonly clusterName: string })[];
}

export interface SubscriptionStatus {
  readonly bindingClusters?: readonly string[];
  readonly replicas?: Readonly<Record<string, readonly number[]>>;
  readonly desiredReleases: number;
  readonly completedReleases: number;
  readonly aggregatedStatuses: readonly AggregatedStatus[];
  readonly conditions: readonly Condition[];
  /** The fields that were left out to keep the object small. */
  readonly omitted?: readonly string[];
}

export interface Subscription extends KubeObject {
  readonly spec: SubscriptionSpec;
  readonly status?: SubscriptionStatus;
}

/** A cluster's part of a divided feed. */
export interface Share {
  readonly replicas: number;
  /** Further replicas that it runs for clusters that are away. */
  readonly failover: number;
  /** True until the first predictions are in. */
  readonly isPending?: boolean;
  /** True if `replicas` is more than the exact share by weight. The clusters take turns at that. */
  readonly isRoundedUp?: boolean;
  /** Further replicas that it keeps until those that replace them in other clusters are ready. */
  readonly retained?: number;
  /** The number of its replicas that are not ready yet, and for which another cluster retains its own. */
  readonly awaited?: number;
}

export const noShare: Share = { replicas: 0, failover: 0 };

/** The number of replicas that a cluster is to have when no replicas are moving. */
export const replicasIn = ({ replicas, failover }: Share): number => replicas + failover;

/** The number of replicas that a cluster is told to run now. */
export const runningIn = (share: Share): number => replicasIn(share) + (share.retained ?? 0);

/** The scheduler's decision for one Subscription and cluster, which is also all its memory. */
export interface BaseSpec {
  /** Empty while the work is being withdrawn. */
  readonly feeds: readonly Feed[];
  /** Keyed by `feedId`. */
  readonly shares?: Readonly<Record<string, Share>>;
  /** A digest of the subscribers that the shares were computed for. */
  readonly dividedFor?: string;
  /** Digests of the selectors whose subgroups the cluster was chosen for. */
  readonly subgroups?: readonly string[];
  /**
   * `Away`: lost, or back but not yet ready. `StandIn`: outside the subgroups, and bound only while all others are away. A cluster that
   * is no longer chosen has no role.
   */
  readonly role?: 'Member' | 'Away' | 'StandIn';
  readonly preserveResourcesOnDeletion?: boolean;
}

export interface Base extends KubeObject {
  readonly spec: BaseSpec;
}

/** The status that agents report for both kinds of release. */
export interface ReleaseStatus {
  readonly observedGeneration?: number | undefined;
  /** A withdrawn release is `ready` once its work is removed. */
  readonly state?: 'ready' | 'waiting' | 'failed';
  readonly phase?: string;
  readonly reason?: string | undefined;
  readonly manifestStatuses?: readonly (Feed & { readonly observedStatus: ReplicaStatus })[];
  /** The number of replicas that the cluster can hold, including those that run. */
  readonly capacity?: number | undefined;
}

/** The fields of a release that change without a rollout. */
export interface Directives {
  /** Replaces the template's `spec.replicas`. */
  readonly replicas?: number | undefined;
  /** Asks for `status.capacity`. Without `replicas`, nothing is applied yet. */
  readonly predict?: boolean | undefined;
  /** Set when a lost cluster is back. The new generation invalidates the status from before the loss. */
  readonly recheck?: boolean | undefined;
  /** Tells the agent to remove the work. Deleting a release removes nothing. */
  readonly withdrawn?: boolean | undefined;
}

/** One feed in one cluster: a Description or a HelmRelease. */
export interface Release extends KubeObject {
  readonly spec: Directives;
  readonly status?: ReleaseStatus;
}

export interface Description extends Release {
  readonly spec: Directives & { readonly deployer: 'Generic'; readonly feed: Feed; readonly raw: readonly [string] };
}

export const helmSwitches = [
  'plainHTTP',
  'createNamespace',
  'wait',
  'waitForJob',
  'atomic',
  'upgradeAtomic',
  'replace',
  'force',
  'skipCRDs',
  'replaceCRDs',
  'disableHooks',
] as const;

export interface ChartSpec extends Readonly<Partial<Record<(typeof helmSwitches)[number], boolean>>> {
  readonly repo: string;
  readonly chart: string;
  readonly version?: string;
  readonly targetNamespace: string;
  readonly chartPullSecret?: { readonly name?: string; readonly namespace?: string } | undefined;
  readonly timeoutSeconds?: number;
}

export interface HelmChart extends KubeObject {
  readonly spec: ChartSpec;
}

export interface HelmReleaseStatus extends ReleaseStatus {
  readonly version?: number;
  readonly firstDeployed?: string;
  readonly lastDeployed?: string;
  readonly description?: string;
  readonly notes?: string;
}

export interface HelmRelease extends Release {
  readonly spec: ChartSpec &
    Pick<Directives, 'withdrawn'> & { readonly releaseName?: string; readonly overrides?: string };
  readonly status?: HelmReleaseStatus;
}

export const overrideTypes = ['JSONPatch', 'MergePatch', 'FieldJSONPatch', 'FieldMergePatch', 'Helm'] as const;

export interface Override {
  readonly name?: string;
  readonly type: (typeof overrideTypes)[number];
  readonly value: string;
  readonly overrideChart?: boolean;
  readonly fieldPath?: string;
  readonly fieldFormat?: 'JSON' | 'YAML';
}

/** A Localization or a Globalization. */
export interface OverrideSet extends KubeObject {
  readonly spec: {
    readonly feed: Feed;
    readonly priority: number;
    readonly overridePolicy: 'ApplyNow' | 'ApplyLater';
    readonly overrides?: readonly Override[];
    readonly clusterAffinity?: LabelSelector;
  };
}

export const appsApiVersion = `${appsGroup}/v1alpha1`;

function typeOf<T extends KubeObject>(kind: string): ResourceType<T> {
  return { group: appsGroup, version: 'v1alpha1', kind, plural: `${kind.toLowerCase()}s`, namespaced: true };
}

export const manifests = typeOf<Manifest>('Manifest');
export const subscriptions = typeOf<Subscription>('Subscription');
export const bases = typeOf<Base>('Base');
export const descriptions = typeOf<Description>('Description');
export const helmCharts = typeOf<HelmChart>('HelmChart');
export const helmReleases = typeOf<HelmRelease>('HelmRelease');
export const localizations = typeOf<OverrideSet>('Localization');
export const globalizations = { ...typeOf<OverrideSet>('Globalization'), namespaced: false };

/** The status of a release, unless it is about an earlier spec. */
export function currentStatus(release: Release | undefined): ReleaseStatus | undefined {
  return release?.status?.observedGeneration === release?.metadata.generation ? release?.status : undefined;
}

export const isReady = (release: Release | undefined): boolean => currentStatus(release)?.state === 'ready';

/** Oldest first; ties go by name. */
export function byAge({ metadata: a }: KubeObject, { metadata: b }: KubeObject): number {
  return `${a.creationTimestamp}/${a.name}` < `${b.creationTimestamp}/${b.name}` ? -1 : 1;
}
