/**
 * The NodeRestriction admission plugin. It limits a kubelet's writes to its own Node, Lease and pods, and to the fields
 * that a kubelet reports. An attacker who takes over a machine must not be able to move pods to it, or to reach the
 * pods of other machines. The rules and messages match the Kubernetes plugin, with one stricter rule: a kubelet cannot
 * change finalizers, which belong to controllers.
 */
import {
  type CertificateSigningRequest,
  type KubeObject,
  type Node,
  type PersistentVolumeClaim,
  type Pod,
  type ResourceSlice,
  deepEqual,
  forbidden,
  mirrorPodAnnotation,
  nodes,
  requestedCertificate,
} from '@flotilla/api';
import { isNamelessNode, nodeNameOf } from '../../../request/user.ts';
import type { AdmissionAttributes, AdmissionPlugin, Allows, ClusterReader } from '../../plugin.ts';
import { podCertificateRejection } from './node-certificates.ts';
import { tokenRejection } from './node-tokens.ts';
import { findApiReference } from './pod-references.ts';

/**
 * A rule for the requests of the kubelet on `node`. Returns the reason for rejecting the request, or undefined if it is
 * allowed.
 */
type Rule = (node: string, attributes: AdmissionAttributes) => string | undefined;

export function nodeRestriction(allows: Allows): AdmissionPlugin {
  return {
    name: 'NodeRestriction',
    resources: [
      'pods',
      'nodes',
      'leases.coordination.k8s.io',
      'serviceaccounts',
      'persistentvolumeclaims',
      'csinodes.storage.k8s.io',
      'resourceslices.resource.k8s.io',
      'certificatesigningrequests.certificates.k8s.io',
      'podcertificaterequests.certificates.k8s.io',
    ],
    seesOrders: true,
    seesBoundPods: true,
    // `screen` runs before the request body is read, so the check for this resource sees the object as unchanged. It
    // therefore rejects the request only if the object belongs to another node.
    screen(attributes) {
      const node = nodeNameOf(attributes.user);
      if (node !== undefined) reject(attributes, ruleOf(attributes)?.(node, attributes));
    },
    // A TokenRequest is checked in the mutating phase, so that the check sees it as the kubelet sent it, before the
    // server fills in defaults.
    async mutate(attributes, cluster) {
      const { resource, subresource, object } = attributes;
      const node = nodeNameOf(attributes.user);
      if (node === undefined || resource.resource !== 'serviceaccounts' || subresource !== 'token') return object;
      reject(attributes, await tokenRejection(node, attributes, cluster, allows));
      return object;
    },
    async validate(attributes, cluster) {
      const { user, operation } = attributes;
      if (isNamelessNode(user)) reject(attributes, `could not determine node from user ${quoted(user.name)}`);
      const node = nodeNameOf(user);
      if (node === undefined || operation === 'CONNECT') return;
      if (attributes.resource.resource === 'podcertificaterequests')
        reject(attributes, await podCertificateRejection(node, attributes, cluster, allows));
      reject(attributes, ruleOf(attributes)?.(node, attributes) ?? (await foreignOwner(node, attributes, cluster)));
    },
  };
}

/**
 * Rejects the request if `reason` is set.
 * @throws ApiError Forbidden with that reason.
 */
function reject({ resource, name }: AdmissionAttributes, reason: string | undefined): void {
  if (reason !== undefined) throw forbidden(resource, name, reason);
}

function ruleOf({ resource, subresource, operation }: AdmissionAttributes): Rule | undefined {
  switch (`${resource.resource}.${resource.group}`) {
    case 'pods.':
      return podRules[`${operation} ${subresource}`.trimEnd()] ?? noPodRule;
    case 'nodes.':
      return nodeRule;
    case 'leases.coordination.k8s.io':
      return leaseRule;
    case 'persistentvolumeclaims.':
      return claimRule;
    case 'csinodes.storage.k8s.io':
      return csiNodeRule;
    case 'resourceslices.resource.k8s.io':
      return sliceRule;
    case 'certificatesigningrequests.certificates.k8s.io':
      return operation === 'CREATE' ? certificateRule : undefined;
    default:
      return undefined;
  }
}

const podRules: Readonly<Record<string, Rule>> = {
  CREATE: createsMirrorPod,
  DELETE: (node, { current }) =>
    runsOn(node, current) ? undefined : `node ${quoted(node)} can only delete pods with spec.nodeName set to itself`,
  'UPDATE status': reportsPod,
  'CREATE eviction': (node, { current }) =>
    runsOn(node, current) ? undefined : `node ${node} can only evict pods with spec.nodeName set to itself`,
};

function noPodRule(node: string, { operation, subresource }: AdmissionAttributes): string {
  if (subresource !== '') {
    return `unexpected pod subresource ${quoted(subresource)}, only 'status' and 'eviction' are allowed`;
  }
  return `unexpected operation ${quoted(operation)}, node ${quoted(node)} can only create and delete mirror pods`;
}

/**
 * The rule for a kubelet that creates a pod, which must be a mirror pod bound to and owned by its node. The pod may not
 * reference API objects, because the kubelet would gain read access to them.
 */
function createsMirrorPod(node: string, { object }: AdmissionAttributes): string | undefined {
  const { metadata, spec } = object as Pod;
  const only = `node ${quoted(node)} can only create`;
  if (metadata.annotations?.[mirrorPodAnnotation] === undefined) {
    return `pod does not have ${quoted(mirrorPodAnnotation)} annotation, ${only} mirror pods`;
  }
  if (spec.nodeName !== node) return `${only} pods with spec.nodeName set to itself`;
  const [owner, ...others] = metadata.ownerReferences ?? [];
  if (others.length > 0) return `${only} pods with a single owner reference set to itself`;
  if (owner?.apiVersion !== 'v1' || owner.kind !== 'Node' || owner.name !== node) {
    return `${only} pods with an owner reference set to itself`;
  }
  if (owner.controller !== true) return `${only} pods with a controller owner reference set to itself`;
  if (owner.blockOwnerDeletion === true) {
    return `node ${quoted(node)} must not set blockOwnerDeletion on an owner reference`;
  }
  const reference = findApiReference(spec);
  return reference && `node ${quoted(node)} can not create pods that reference ${reference}`;
}

/**
 * Checks that the owner reference of a new mirror pod has the UID of the current Node, not that of an earlier Node with
 * the same name. Returns the reason for rejection, or undefined.
 */
async function foreignOwner(
  node: string,
  { operation, resource, subresource, object }: AdmissionAttributes,
  cluster: ClusterReader,
): Promise<string | undefined> {
  if (operation !== 'CREATE' || resource.resource !== 'pods' || subresource !== '') return undefined;
  const uid = object.metadata.ownerReferences?.[0]?.uid ?? '';
  const known = (await cluster.get(nodes, node))?.metadata.uid ?? '';
  return uid === known && known !== '' ? undefined : `node ${node} UID mismatch: expected ${uid} got ${known}`;
}

function reportsPod(node: string, { object, current }: AdmissionAttributes): string | undefined {
  if (!runsOn(node, current)) {
    return `node ${quoted(node)} can only update pod status for pods with spec.nodeName set to itself`;
  }
  const [next, old] = [object as Pod, current as Pod];
  const cannot = `node ${quoted(node)} cannot update`;
  if (changedLabels(next, old).length > 0) return `${cannot} labels through pod status`;
  if (differ(next.metadata.finalizers, old.metadata.finalizers)) return `${cannot} finalizers through pod status`;
  if (differ(next.status?.resourceClaimStatuses, old.status?.resourceClaimStatuses)) {
    return `${cannot} resource claim statues`;
  }
  if (!deepEqual(next.status?.extendedResourceClaimStatus, old.status?.extendedResourceClaimStatus)) {
    return `${cannot} extended resource claim status`;
  }
  return undefined;
}

function nodeRule(node: string, { operation, name, object, current }: AdmissionAttributes): string | undefined {
  if (name !== node) return `node ${quoted(node)} is not allowed to modify node ${quoted(name)}`;
  // RBAC decides whether a kubelet may delete its own Node. The standard node role does not allow it.
  if (operation === 'DELETE') return undefined;
  const next = object as Node;
  const old = current as Node | undefined;
  const labels = changedLabels(next, old).filter(isForbiddenToNodes).join(', ');
  const may = `node ${quoted(node)} is not allowed to`;
  if (!old) {
    if (next.spec.configSource) return `${may} create pods with a non-nil configSource`;
    return labels === '' ? undefined : `${may} set the following labels: ${labels}`;
  }
  if (next.spec.configSource && !deepEqual(next.spec.configSource, old.spec.configSource)) {
    return `${may} update configSource to a new non-nil configSource`;
  }
  if (differ(next.spec.taints, old.spec.taints)) return `${may} modify taints`;
  if (differ(next.metadata.ownerReferences, old.metadata.ownerReferences)) return `${may} modify ownerReferences`;
  if (differ(next.metadata.finalizers, old.metadata.finalizers)) return `${may} modify finalizers`;
  return labels === '' ? undefined : `is not allowed to modify labels: ${labels}`;
}

function leaseRule(node: string, { namespace, name }: AdmissionAttributes): string | undefined {
  if (namespace !== 'kube-node-lease') return 'can only access leases in the "kube-node-lease" system namespace';
  return name === node ? undefined : 'can only access node lease with the same name as the requesting node';
}

/**
 * The rule for a kubelet that writes a PersistentVolumeClaim. It may update only the status fields that report the
 * progress of a volume expansion.
 */
function claimRule(node: string, { subresource, object, current }: AdmissionAttributes): string | undefined {
  if (subresource !== 'status') return 'may only update PVC status';
  const fixedPart = ({ metadata, status }: PersistentVolumeClaim): unknown => [
    [metadata.labels, metadata.annotations, metadata.finalizers, metadata.ownerReferences],
    [status?.phase, status?.accessModes, status?.currentVolumeAttributesClassName, status?.modifyVolumeStatus],
  ];
  if (deepEqual(fixedPart(object as PersistentVolumeClaim), fixedPart(current as PersistentVolumeClaim)))
    return undefined;
  return `node ${quoted(node)} is not allowed to update fields other than status.quantity and status.conditions`;
}

function csiNodeRule(node: string, { name }: AdmissionAttributes): string | undefined {
  return name === node ? undefined : 'can only access CSINode with the same name as the requesting node';
}

function sliceRule(node: string, { operation, object }: AdmissionAttributes): string | undefined {
  if ((object as ResourceSlice).spec.nodeName === node) return undefined;
  return `can only ${operation.toLowerCase()} ResourceSlice with the same NodeName as the requesting node`;
}

const signersOfNodes = ['kubernetes.io/kubelet-serving', 'kubernetes.io/kube-apiserver-client-kubelet'];

function certificateRule(node: string, { object }: AdmissionAttributes): string | undefined {
  const { signerName, request } = (object as CertificateSigningRequest).spec;
  const own = `system:node:${node}`;
  if (!signersOfNodes.includes(signerName) || requestedCertificate(request)?.commonName === own) return undefined;
  return `can only create a node CSR with CN=${own}`;
}

function runsOn(node: string, pod: AdmissionAttributes['current']): boolean {
  return (pod as Pod | undefined)?.spec.nodeName === node;
}

/** Whether two lists differ. An empty list equals an absent one. */
function differ(next: readonly unknown[] | undefined, old: readonly unknown[] | undefined): boolean {
  return !deepEqual(next ?? [], old ?? []);
}

function quoted(text: string): string {
  return JSON.stringify(text);
}

// The well-known labels that a kubelet may set on its Node. Labels determine where pods run, so other labels in the
// Kubernetes domains are reserved for administrators, except those under `kubelet.kubernetes.io` and
// `node.kubernetes.io`. A kubelet can never set a label under `node-restriction.kubernetes.io/`.

const reported = new Set([
  'kubernetes.io/hostname',
  'kubernetes.io/os',
  'kubernetes.io/arch',
  'beta.kubernetes.io/os',
  'beta.kubernetes.io/arch',
  'node.kubernetes.io/instance-type',
  'beta.kubernetes.io/instance-type',
  'topology.kubernetes.io/zone',
  'topology.kubernetes.io/region',
  'failure-domain.beta.kubernetes.io/zone',
  'failure-domain.beta.kubernetes.io/region',
]);

/** Returns the sorted keys of the labels that were added, removed or changed. */
function changedLabels(next: KubeObject, old: KubeObject | undefined): string[] {
  const [after, before] = [next.metadata.labels ?? {}, old?.metadata.labels ?? {}];
  const keys = new Set([...Object.keys(after), ...Object.keys(before)]);
  return [...keys].filter((key) => after[key] !== before[key]).sort();
}

function isForbiddenToNodes(label: string): boolean {
  const domain = label.includes('/') ? label.slice(0, label.indexOf('/')) : '';
  const lies = (parent: string): boolean => domain === parent || domain.endsWith(`.${parent}`);
  if (lies('node-restriction.kubernetes.io')) return true;
  if (!lies('kubernetes.io') && !lies('k8s.io')) return false;
  return !reported.has(label) && !lies('kubelet.kubernetes.io') && !lies('node.kubernetes.io');
}
