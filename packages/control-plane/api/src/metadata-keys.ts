/**
 * Defines how a label or annotation under `flotilla.dev` is declared: its key is written once, followed by
 * `satisfies Label<…>` or `satisfies Annotation<…>`. A key that several packages use is declared in `api`, beside the
 * code that parses it or else in this file. Any other key is declared in its package.
 *
 * Declarations are types, so they add nothing to a running process. `tools/reference/metadata-keys.ts` reads them.
 */
import type { KubeObject } from './object.ts';

/** A name under `flotilla.dev`. Use this type itself for what is no label or annotation, such as a taint. */
export type QualifiedName = `${string}flotilla.dev/${string}`;

interface KeyFacts {
  /** The kinds of the objects that carry the key, as a union, or `any`. */
  on: string;
  /** Present if components read the key only in this namespace. */
  namespace?: string;
  /** The format of the value. A `list` is separated by commas, and a `time` is in RFC 3339 format. */
  value: 'boolean' | 'integer' | 'json' | 'list' | 'text' | 'time';
  /**
   * The least trusted party that the default roles allow to write the key, whoever writes it normally. Readers must
   * treat the value as that party's input. `node` is the kubelet that the object describes, and `administrator`
   * includes the control plane. On a Pod, `tenant` includes the pod's node.
   */
  writer: 'tenant' | 'node' | 'administrator';
  /** Whether users may rely on the key. The doc comment of a public key is its text in the reference. */
  isPublic: boolean;
}

/** The key of a label. A key that ends in a slash is the prefix of a family of labels. */
export type Label<_Facts extends KeyFacts> = QualifiedName;
export type Annotation<_Facts extends KeyFacts> = QualifiedName;

/**
 * If `true`, and the node runs as an unprivileged user, the pod's containers keep that user's UID and GID, as with
 * Podman's `keep-id`.
 */
export const keepIdAnnotation = 'flotilla.dev/keep-id' satisfies Annotation<{
  on: 'Pod';
  value: 'boolean';
  writer: 'tenant';
  isPublic: true;
}>;

/**
 * If `true`, the definition's objects are encrypted at rest with the providers for Secrets, unless a rule of the
 * EncryptionConfiguration names their resource. Removing it does not decrypt them. An API server of 0.2.0 can't read
 * such objects, so upgrade all servers first.
 */
export const encryptAnnotation = 'flotilla.dev/encrypt-like-secrets' satisfies Annotation<{
  on: 'CustomResourceDefinition';
  value: 'boolean';
  writer: 'administrator';
  isPublic: true;
}>;

export const podFaults = ['crash', 'unready', 'image-pull'] as const;

/** Makes a simulated pod fail for as long as it is present. Its value is one of `podFaults`. */
export const podFaultAnnotation = 'flotilla.dev/simulated-fault' satisfies Annotation<{
  on: 'Pod';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;

/** If `true`, a simulated node sends no heartbeats, and its pods are not updated. */
export const deadNodeAnnotation = 'flotilla.dev/simulated-dead' satisfies Annotation<{
  on: 'Node';
  value: 'boolean';
  writer: 'node';
  isPublic: false;
}>;

/** The labels that mark a pod as attached to a Docker network, whose name follows the prefix. */
export const networkLabelPrefix = 'network.compose.flotilla.dev/' satisfies Label<{
  on: 'Pod';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;

/** The label on a StackService's pods and all its other objects. Its value is the StackService's name. */
export const serviceLabel = 'compose.flotilla.dev/service' satisfies Label<{
  on: 'any';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;

/**
 * Marks a Lease as the heartbeat of a multicluster hub, so that it is not listed as an election. The value is empty.
 */
export const hubLabel = 'flotilla.dev/hub' satisfies Label<{
  on: 'Lease';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;

/**
 * The annotation that marks the holder of a Lease as fenced. A fenced leader sets it to the value of `spec.renewTime`
 * on every write. Unfenced holders leave annotations unchanged, so after their writes the two values differ.
 */
export const fencedRenewalAnnotation = 'flotilla.dev/fenced-renew-time' satisfies Annotation<{
  on: 'Lease';
  value: 'time';
  writer: 'tenant';
  isPublic: false;
}>;

/**
 * The annotation on a node's Lease that reports CPU starvation of the kubelet. Its value looks like
 * `period=12000ms ran=40ms waited=9000ms`.
 */
export const starvationAnnotation = 'flotilla.dev/cpu-starvation' satisfies Annotation<{
  on: 'Lease';
  namespace: 'kube-node-lease';
  value: 'text';
  writer: 'node';
  isPublic: false;
}>;

/**
 * The keys of the Node annotations that are set while the kubelet or the proxy cannot write or repair its network
 * configuration. The annotation's value is the reason.
 */
export const networkReport = {
  kubelet: 'flotilla.dev/pod-network-problem' satisfies Annotation<{
    on: 'Node';
    value: 'text';
    writer: 'node';
    isPublic: false;
  }>,
  proxy: 'flotilla.dev/proxy-problem' satisfies Annotation<{
    on: 'Node';
    value: 'text';
    writer: 'node';
    isPublic: false;
  }>,
} as const;

/** The keys of the Node annotations in which a machine reports its status. The values are RFC 3339 timestamps. */
export const nodeReport = {
  certificatesExpire: 'flotilla.dev/certificates-expire' satisfies Annotation<{
    on: 'Node';
    value: 'time';
    writer: 'node';
    isPublic: false;
  }>,
  lastSnapshot: 'flotilla.dev/last-snapshot' satisfies Annotation<{
    on: 'Node';
    value: 'time';
    writer: 'node';
    isPublic: false;
  }>,
} as const;

/**
 * While a claim has this annotation, its pods are not scheduled and cannot mount it. Unlike a hold, it never expires,
 * and it also works for an unbound claim and for any kind of volume.
 */
export const awaitingDataAnnotation = 'flotilla.dev/awaiting-data' satisfies Annotation<{
  on: 'PersistentVolumeClaim';
  value: 'boolean';
  writer: 'tenant';
  isPublic: false;
}>;

/** If `true`, a backup stops the pods that use the claim while it copies the files. Default: `false`. */
export const stopPodsAnnotation = 'flotilla.dev/backup-stop-pods' satisfies Annotation<{
  on: 'PersistentVolumeClaim';
  value: 'boolean';
  writer: 'tenant';
  isPublic: true;
}>;

/** Marks a restored object that has not yet got back its owner references or its status. */
export const restoringLabel = 'flotilla.dev/restoring' satisfies Label<{
  on: 'any';
  value: 'boolean';
  writer: 'tenant';
  isPublic: false;
}>;

export const awaitsData = (claim: KubeObject): boolean =>
  claim.metadata.annotations?.[awaitingDataAnnotation] === 'true';

export const isBeingRestored = ({ metadata }: KubeObject): boolean => metadata.labels?.[restoringLabel] === 'true';

/**
 * The Node annotation that records the labels and taints last applied from the config. It ensures that labels and
 * taints that others have added or removed since are left alone.
 */
export const nodeSettingsAnnotation = 'flotilla.dev/node-settings' satisfies Annotation<{
  on: 'Node';
  value: 'json';
  writer: 'node';
  isPublic: false;
}>;
