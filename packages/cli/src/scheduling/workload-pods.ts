/**
 * Predicts the pods that the controllers would create for an object of a manifest, and the PersistentVolumeClaims and
 * ResourceClaims that would be created for those pods.
 */
import {
  type CronJob,
  type DaemonSet,
  type KubeObject,
  type Node,
  type PersistentVolumeClaim,
  type Pod,
  type PodTemplateSpec,
  type StatefulSet,
  controllerReference,
  ephemeralClaimName,
  podTemplateHash,
  pods,
  resourceClaimTemplates,
  type resourceV1,
} from '@flotilla/api';
import { createMemoryServer, keyOf } from '@flotilla/api-client';
import { foreseenPod } from '@flotilla/apiserver';
import {
  daemonPod,
  compileNodeEligibility,
  firstOrdinal,
  memberClaims,
  memberPod,
  podOfTemplate,
} from '@flotilla/controllers';
import { memoizedWeakly } from '@flotilla/base';
import type { ComingPod } from '@flotilla/scheduler';

interface WorkloadPods {
  /** The pods that the workload's controller creates immediately. */
  readonly pods: readonly ComingPod[];
  /**
   * Creates an additional pod of the same workload, with `index` counting from 0. Undefined for a DaemonSet, which has
   * exactly one pod per node.
   */
  readonly further: ((index: number) => ComingPod) | undefined;
}

/**
 * The spec fields of Deployments, ReplicaSets, ReplicationControllers and Jobs that determine which pods are created,
 * and how many.
 */
interface WorkloadSpec {
  readonly replicas?: number | undefined;
  readonly parallelism?: number | undefined;
  readonly completions?: number | undefined;
  readonly template?: PodTemplateSpec | undefined;
}

interface Cluster {
  readonly nodes: readonly Node[];
  /** All objects of the cluster and the manifest. The simulated admission of pods reads some of them. */
  readonly objects: readonly KubeObject[];
}

/**
 * Returns the pods that would be created for an object, or undefined if the object creates no pods. A CronJob is
 * treated as one of its Jobs.
 */
export async function workloadPods(object: KubeObject, { nodes, objects }: Cluster): Promise<WorkloadPods | undefined> {
  const coming = (pod: Pod, claims?: readonly PersistentVolumeClaim[]): ComingPod =>
    withResourceClaims(withVolumeClaims(pod, claims), objects);
  if (object.kind === pods.kind) return copiesOf(await foreseenPod(object as Pod, objects), coming);
  const { spec = {} }: { readonly spec?: WorkloadSpec } =
    object.kind === 'CronJob' ? (object as CronJob).spec.jobTemplate : (object as { readonly spec?: WorkloadSpec });
  if (!spec.template?.spec) return undefined;
  const { name: owner, namespace } = object.metadata;
  const made = { ...(await podWithDefaults(spec.template)), metadata: { name: owner, namespace } };
  const template = { ...spec.template, spec: (await foreseenPod(made, objects)).spec };
  const hash = podTemplateHash(spec.template);
  const prefix = `${owner}-${hash.slice(0, 5)}`;
  if (object.kind === 'DaemonSet') {
    const set = { ...object, spec: { ...spec, template } } as DaemonSet;
    const eligibilityOn = compileNodeEligibility(set);
    const served = nodes.filter((node) => eligibilityOn(node).shouldRun);
    const podOn = ({ metadata: { name } }: Node): Pod =>
      daemonPod(set, { name: `${prefix}-${name}`, node: name, hash });
    return { pods: served.map((node) => coming(podOn(node))), further: undefined };
  }
  const make = (index: number): ComingPod => {
    if (object.kind !== 'StatefulSet') return coming(podOfTemplate(object, template, `${prefix}-${index}`));
    const set = object as StatefulSet;
    const ordinal = firstOrdinal(set) + index;
    return coming(memberPod(set, ordinal, { template, revision: prefix }), memberClaims(set, ordinal));
  };
  const length = spec.replicas ?? Math.min(spec.parallelism ?? 1, spec.completions ?? Infinity);
  return { pods: Array.from({ length }, (_none, i) => make(i)), further: (index) => make(length + index) };
}

function copiesOf(pod: Pod, coming: (pod: Pod) => ComingPod): WorkloadPods {
  const copy = (index: number): Pod => ({
    ...pod,
    metadata: { ...pod.metadata, name: `${pod.metadata.name}-more-${index}` },
  });
  return { pods: [coming(pod)], further: (index) => coming(copy(index)) };
}

/**
 * Creates a pod from the template in an in-memory API server, to apply the defaults that pods get but templates do not,
 * such as requests copied from limits.
 */
function podWithDefaults(template: PodTemplateSpec): Promise<Pod> {
  const metadata = { name: 'template', namespace: 'default', labels: template.metadata.labels };
  // Remove the volume mounts so that the pod passes validation. A StatefulSet's template may mount volumes from its
  // claim templates, which are not in the template's `volumes`.
  const unmounted = <T extends object>(containers: readonly T[] = []): T[] =>
    containers.map((container) => ({ ...container, volumeMounts: [], volumeDevices: [] }));
  const { containers, initContainers } = template.spec;
  const spec = { ...template.spec, containers: unmounted(containers), initContainers: unmounted(initContainers) };
  return createMemoryServer().client().resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata, spec });
}

/**
 * Prepares a pod for the simulation: gives it a UID, and pairs it with `claims` plus a PersistentVolumeClaim for each
 * of its ephemeral volumes.
 */
function withVolumeClaims(made: Pod, claims: readonly PersistentVolumeClaim[] = []): ComingPod {
  const { namespace, name } = made.metadata;
  const pod = { ...made, metadata: { ...made.metadata, uid: `${namespace}/${name}` } };
  const own = (pod.spec.volumes ?? []).flatMap((volume): PersistentVolumeClaim[] => {
    const template = volume.ephemeral?.volumeClaimTemplate;
    if (!template) return [];
    const at = { namespace, name: ephemeralClaimName(name, volume.name) };
    const metadata = { ...template.metadata, ...at, ownerReferences: [controllerReference(pod)] };
    return [{ apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata, spec: template.spec }];
  });
  return { pod, claims: [...claims, ...own] };
}

const claimTemplatesAmong = memoizedWeakly((objects: readonly KubeObject[]) => {
  const templates = objects.filter(
    (one): one is resourceV1.ResourceClaimTemplate => one.kind === resourceClaimTemplates.kind,
  );
  return new Map(templates.map((template) => [keyOf(template), template]));
});

/** Generates a ResourceClaim from each of the pod's templates that exists, and names the claims in the pod's status. */
function withResourceClaims(coming: ComingPod, objects: readonly KubeObject[]): ComingPod {
  const { pod } = coming;
  const { namespace } = pod.metadata;
  const generated = (pod.spec.resourceClaims ?? []).flatMap(({ name, resourceClaimTemplateName }) => {
    const template = claimTemplatesAmong(objects).get(`${namespace}/${resourceClaimTemplateName}`);
    if (!template || resourceClaimTemplateName === undefined) return [];
    const metadata = { namespace, name: `${pod.metadata.name}-${name}`, ownerReferences: [controllerReference(pod)] };
    return {
      name,
      claim: { apiVersion: template.apiVersion, kind: 'ResourceClaim', metadata, spec: template.spec.spec },
    };
  });
  if (generated.length === 0) return coming;
  const resourceClaimStatuses = generated.map(({ name, claim }) => ({ name, resourceClaimName: claim.metadata.name }));
  return {
    ...coming,
    pod: { ...pod, status: { resourceClaimStatuses } },
    resourceClaims: generated.map(({ claim }) => claim),
  };
}
