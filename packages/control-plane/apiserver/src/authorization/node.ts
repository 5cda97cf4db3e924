/**
 * The Node authorizer. A kubelet may read only the Secrets, ConfigMaps, PVCs, PVs and ServiceAccounts that the pods on
 * its node use, which limits the damage that a compromised node can do. Separately, the NodeRestriction admission
 * plugin limits a kubelet's writes to its own objects.
 */
import {
  type NamedObjects,
  namedObjects,
  type Kind,
  type PersistentVolume,
  type PersistentVolumeClaim,
  type Pod,
  type PodCertificateRequest,
  type ResourceSlice,
  type VolumeAttachment,
  persistentVolumeClaims,
  persistentVolumes,
  podCertificateRequests,
  pods,
  resourceSlices,
  volumeAttachments,
} from '@flotilla/api';
import { type ResourceAttributes, groupResource } from '../request/attributes.ts';
import type { KindCache } from '../cache/kind-cache.ts';
import type { KnownObjects } from '../cache/known-objects.ts';
import { versionToObject } from '../cache/version.ts';
import { nodeNameOf } from '../request/user.ts';
import { type AuthorizationMode, type Decision, unknown } from './authorizer.ts';
import { type Rule, ruleAllows } from './rules.ts';

export interface NodeModeOptions {
  readonly pods: KindCache;
  readonly objects: KnownObjects;
  /** The static RBAC rules that apply to every kubelet. */
  readonly rules: readonly Rule[];
}

const allowed: Decision = { verdict: 'allowed', reason: '' };
const not = (reason: string): Decision => ({ verdict: 'unknown', reason });

type Judge = (node: string, attributes: ResourceAttributes) => Decision;

export function nodeMode(options: NodeModeOptions): AuthorizationMode {
  const { rules } = options;
  const judges = createJudges(nodeRelations(options));
  return {
    kinds: [pods, persistentVolumeClaims, persistentVolumes, volumeAttachments, resourceSlices, podCertificateRequests],
    decide(user, attributes) {
      const node = nodeNameOf(user);
      if (node === undefined) return unknown;
      if (attributes.type === 'resource') {
        const { group, resource } = groupResource(attributes);
        const word = group === '' ? resource : `${resource}.${group}`;
        const judge = Object.hasOwn(judges, word) ? judges[word] : undefined;
        if (judge) return judge(node, attributes);
      }
      return rules.some((rule) => ruleAllows(rule, attributes)) ? allowed : unknown;
    },
    rulesFor(user) {
      const isNode = nodeNameOf(user) !== undefined;
      return { rules: [], problems: isNode ? ['node authorizer does not support user rule resolution'] : [] };
    },
  };
}

/** Returns functions that check, using the caches, whether the pods on a node reference an object. */
function nodeRelations(options: NodeModeOptions) {
  const { objects } = options;
  const podsOn = (node: string): readonly Pod[] =>
    [...options.pods.onNode(node)].map((version) => versionToObject(version) as Pod);
  const named = (node: string, namespace: string, has: (names: NamedObjects, pod: Pod) => boolean): boolean =>
    podsOn(node).some((pod) => pod.metadata.namespace === namespace && has(namedObjects(pod), pod));

  const claims = (node: string, { namespace, name }: { readonly namespace: string; readonly name: string }): boolean =>
    named(node, namespace, (names) => names.claims.has(name));
  const found = <T>(kind: Kind, name: string, namespace = ''): T | undefined =>
    objects.find({ kind, namespace, name }) as T | undefined;
  const mounts = (node: string, volume: PersistentVolume | undefined): boolean => {
    const { name = '', namespace = '' } = volume?.spec.claimRef ?? {};
    return name !== '' && claims(node, { namespace, name });
  };
  /** True if the Secret is referenced by a PV that a pod on the node mounts through a PVC. */
  const unlocks = (node: string, namespace: string, secret: string): boolean =>
    podsOn(node).some((pod) =>
      [...namedObjects(pod).claims].some((claim) => {
        const { namespace: home = '' } = pod.metadata;
        const bound = found<PersistentVolumeClaim>(persistentVolumeClaims, claim, home);
        const volume = found<PersistentVolume>(persistentVolumes, bound?.spec.volumeName ?? '');
        return mounts(node, volume) && secretsOfDisk(volume, home).has(`${namespace}/${secret}`);
      }),
    );
  return { named, claims, found, mounts, unlocks };
}

/**
 * Returns a check that allows the given verbs on a single named object, if `relates` finds that the object is related
 * to the node.
 */
function single(
  verbs: readonly string[],
  relates: (node: string, at: ResourceAttributes) => boolean,
  { subresource = '' }: { readonly subresource?: string } = {},
): Judge {
  return (node, attributes) => {
    if (!verbs.includes(attributes.verb)) {
      return not(
        verbs.length === 1 ? 'can only get individual resources of this type' : 'can only read resources of this type',
      );
    }
    if (attributes.subresource !== subresource) return not('cannot get subresource');
    if (attributes.name === '') return not('No Object name found');
    return relates(node, attributes) ? allowed : not(`no relationship found between node '${node}' and this object`);
  };
}

const read = ['get', 'list', 'watch'];
const own = ['get', 'create', 'update', 'patch', 'delete'];

function selects({ fieldSelector = [] }: ResourceAttributes, label: string, node: string): boolean {
  return fieldSelector.some((one) => one.label === label && one.equal && one.value === node);
}

function certificateJudge(found: ReturnType<typeof nodeRelations>['found']): Judge {
  const ownRequest = single(
    ['get'],
    (node, { namespace, name }) =>
      found<PodCertificateRequest>(podCertificateRequests, name, namespace)?.spec.nodeName === node,
  );
  return (node, at) => {
    if (at.subresource !== '') return not('nodes may not access the status subresource of PodCertificateRequests');
    if (at.verb === 'get') return ownRequest(node, at);
    if (at.verb === 'create') return allowed;
    if (!read.includes(at.verb)) return not(`nodes may not ${at.verb} podcertificaterequests`);
    if (selects(at, 'spec.nodeName', node)) return allowed;
    return not('can only list/watch podcertificaterequests with nodeName field selector');
  };
}

/**
 * Returns the authorization check for each resource that needs more than the static rules, keyed by `resource.group`.
 */
function createJudges({
  named,
  claims,
  found,
  mounts,
  unlocks,
}: ReturnType<typeof nodeRelations>): Readonly<Record<string, Judge>> {
  const account = single(['get'], (node, { namespace, name }) =>
    named(node, namespace, (_, { spec }) => spec.serviceAccountName === name),
  );
  const accountToken = single(
    ['create'],
    (node, { namespace, name }) => named(node, namespace, (_, { spec }) => spec.serviceAccountName === name),
    { subresource: 'token' },
  );
  const namespaceOfPod = single(['get'], (node, { name }) => named(node, name, () => true));
  const claim = single(['get'], claims);
  const claimStatus = single(['update', 'patch'], claims, { subresource: 'status' });

  return {
    secrets: single(
      read,
      (node, { namespace, name }) =>
        named(node, namespace, (names) => names.secrets.has(name)) || unlocks(node, namespace, name),
    ),
    configmaps: single(read, (node, { namespace, name }) =>
      named(node, namespace, (names) => names.configMaps.has(name)),
    ),
    // Unlike in Kubernetes, a kubelet may get the namespaces of its pods, because it checks the namespace's Pod
    // Security level before it runs a pod's program directly on the host.
    namespaces: (node, at) => (at.verb === 'get' ? namespaceOfPod(node, at) : unknown),
    persistentvolumeclaims: (node, at) => (at.subresource === 'status' ? claimStatus : claim)(node, at),
    persistentvolumes: single(['get'], (node, { name }) => mounts(node, found(persistentVolumes, name))),
    'resourceclaims.resource.k8s.io': single(['get'], (node, { namespace, name }) =>
      named(node, namespace, (names) => names.resourceClaims.has(name)),
    ),
    'volumeattachments.storage.k8s.io': single(
      ['get'],
      (node, { name }) => found<VolumeAttachment>(volumeAttachments, name)?.spec.nodeName === node,
    ),
    serviceaccounts: (node, at) => (at.subresource === 'token' ? accountToken : account)(node, at),
    'leases.coordination.k8s.io': (node, { verb, namespace, name }) => {
      if (!own.includes(verb)) return not('can only get, create, update, patch, or delete a node lease');
      if (namespace !== 'kube-node-lease')
        return not('can only access leases in the "kube-node-lease" system namespace');
      // A create request has the Lease's name only in its body, so admission checks the name instead.
      if (verb === 'create' || name === node) return allowed;
      return not('can only access node lease with the same name as the requesting node');
    },
    'csinodes.storage.k8s.io': (node, { verb, name, subresource }) => {
      if (!own.includes(verb)) return not('can only get, create, update, patch, or delete a CSINode');
      if (subresource !== '') return not('cannot authorize CSINode subresources');
      if (verb === 'create' || name === node) return allowed;
      return not('can only access CSINode with the same name as the requesting node');
    },
    'resourceslices.resource.k8s.io': (node, at) => {
      if (at.subresource !== '') return not('cannot authorize ResourceSlice subresources');
      if (at.verb === 'create') return allowed;
      if (['list', 'watch', 'deletecollection'].includes(at.verb)) {
        if (selects(at, 'spec.nodeName', node)) return allowed;
        return not('can only list/watch/deletecollection resourceslices with nodeName field selector');
      }
      return single(own, (_, { name }) => found<ResourceSlice>(resourceSlices, name)?.spec.nodeName === node)(node, at);
    },
    'podcertificaterequests.certificates.k8s.io': certificateJudge(found),
    nodes: (node, { verb, subresource, name }) => {
      if (subresource === 'status') return ['update', 'patch'].includes(verb) ? allowed : unknown;
      if (subresource !== '') return unknown;
      if (['create', 'update', 'patch'].includes(verb)) return allowed;
      if (!read.includes(verb)) return unknown;
      if (name === node) return allowed;
      const what = name === '' ? 'all nodes' : `'${name}'`;
      return not(`node '${node}' cannot read ${what}, only its own Node object`);
    },
    pods: (node, at) => {
      const { verb, subresource, name } = at;
      if (subresource === 'status') return ['update', 'patch'].includes(verb) ? allowed : unknown;
      if (subresource === 'eviction') return verb === 'create' ? allowed : unknown;
      if (subresource !== '') return unknown;
      if (['create', 'delete'].includes(verb)) return allowed;
      if (!read.includes(verb)) return unknown;
      if (verb !== 'get' && selects(at, 'spec.nodeName', node)) return allowed;
      if (verb !== 'get' && name === '') return not('can only list/watch pods with spec.nodeName field selector');
      return single(read, (_, { namespace }) => named(node, namespace, (__, pod) => pod.metadata.name === name))(
        node,
        at,
      );
    },
  };
}

/** Returns the Secrets that a kubelet needs to mount a PersistentVolume, each as `namespace/name`. */
function secretsOfDisk(volume: PersistentVolume | undefined, claimNamespace: string): ReadonlySet<string> {
  if (!volume) return new Set();
  const { azureFile, csi, cephfs, cinder, flexVolume, iscsi, rbd, scaleIO, storageos } = volume.spec;
  const references = [
    csi?.nodePublishSecretRef,
    csi?.nodeStageSecretRef,
    csi?.nodeExpandSecretRef,
    ...[cephfs, cinder, flexVolume, iscsi, rbd, scaleIO, storageos].map((disk) => disk?.secretRef),
    azureFile && { name: azureFile.secretName, namespace: azureFile.secretNamespace },
  ];
  return new Set(references.flatMap((one) => (one?.name ? [`${one.namespace || claimNamespace}/${one.name}`] : [])));
}
