/**
 * Creates and deletes the pods of an owner in a way that keeps their count exact, even if the controller crashes or a
 * response is lost.
 *
 * - The pod's name is generated here, not by the API server. A create request whose response was lost is called _open_.
 *   It is retried with the same name before any pods are counted. Success and AlreadyExists then both mean that exactly
 *   one pod with that name exists.
 * - After creating pods, the owner's pods are not counted until the pod cache has reached the latest resourceVersion
 *   that the create requests returned.
 * - A pod counts as deleted as soon as its delete request has succeeded, even while the cache still shows it.
 *
 * Pods are created in batches of 1, 2, 4, and so on, so a template that the API server rejects causes one failed
 * request per attempt instead of hundreds.
 */
import {
  type KubeObject,
  type Pod,
  type PodTemplateSpec,
  controllerReference,
  generatedName,
  isControlledBy,
  isTerminating,
  pods,
  statefulSets,
  classifyRejection,
} from '@flotilla/api';
import {
  type ResourceClient,
  isAlreadyExists,
  isNamespaceTerminating,
  isNotFound,
  isUnreachable,
} from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import { readLive } from '../caches/live-read.ts';
import type { ControllerContext } from '../framework/controller.ts';
import { createOwnWrites } from './own-writes.ts';
import { slowStart } from './slow-start.ts';

/**
 * A pod to create, or a function that builds it just before it is created. Building pods lazily avoids wasted work when
 * the template is large and a quota rejects the first pod.
 */
type PodDraft = Pod | (() => Pod);

export interface Created {
  /** The pods that were created. Only their metadata is guaranteed to match the stored objects. */
  readonly made: readonly Pod[];
  /** The first failure, if there was one. */
  readonly failure: Error | undefined;
}

export interface PodWriter {
  /**
   * Retries the owner's create requests whose responses were lost, and returns true if its pods can now be counted from
   * the cache. Returns false if there were such requests or the cache is behind; the owner must then be reconciled
   * again.
   */
  settle(owner: KubeObject, signal: AbortSignal): Promise<boolean>;
  /** Returns the pods in `claimed` that are not terminating and that this writer has not deleted. */
  alive(owner: KubeObject, claimed: readonly Pod[]): readonly Pod[];
  create(owner: KubeObject, wanted: readonly PodDraft[], signal: AbortSignal): Promise<Created>;
  /**
   * Deletes the given pods in batches of increasing size.
   * @returns the first error, if any
   */
  remove(owner: KubeObject, surplus: readonly Pod[], signal: AbortSignal): Promise<Error | undefined>;
  /** Builds a pod from the template, with a new random name. The pod is not sent to the API server. */
  draw(owner: KubeObject, template: PodTemplateSpec): Pod;
}

/** Formats the messages of the Events that are recorded on an owner when its pods are created or deleted. */
export interface PodEventTexts {
  created(owner: KubeObject, name: string): string;
  notCreated(owner: KubeObject, pod: Pod, why: string): string;
  deleted(owner: KubeObject, name: string): string;
  notDeleted(owner: KubeObject, name: string, why: string): string;
}

const defaultTexts: PodEventTexts = {
  created: (_, name) => `Created pod: ${name}`,
  notCreated: (_, __, why) => `Error creating: ${why}`,
  deleted: (_, name) => `Deleted pod: ${name}`,
  notDeleted: (_, __, why) => `Error deleting: ${why}`,
};

export function createPodWriter(
  { client, caches, recorder, randomness }: ControllerContext,
  texts: PodEventTexts = defaultTexts,
): PodWriter {
  // This client combines the writes of a batch, and concurrent writes for other owners, into one request.
  const resource = client.withBatchedWrites().resource(pods);
  const written = createOwnWrites();
  /** The pods whose create request has had no response yet, by owner uid and then by pod name. */
  const open = new Map<string, Map<string, Pod>>();
  const deletedUids = new Map<string, Set<string>>();

  const create = async (owner: KubeObject, pod: Pod, signal: AbortSignal): Promise<Pod | undefined> => {
    const uid = uidOf(owner);
    const { name } = pod.metadata;
    const names = open.get(uid) ?? new Map<string, Pod>();
    open.set(uid, names.set(name, pod));
    const close = (): void => {
      names.delete(name);
      if (names.size === 0) open.delete(uid);
    };
    try {
      const made = await createOrFind(resource, owner, pod, signal);
      if (made) written.wrote(uid, made);
      close();
      recorder.record(owner, { type: 'Normal', reason: 'SuccessfulCreate', message: texts.created(owner, name) });
      return made;
    } catch (error) {
      // A create request without a response may still have succeeded, so the creation stays pending and is retried with
      // the same pod name.
      if (isUnreachable(error)) throw error;
      close();
      // This error is ignored, because the owner will be deleted with its terminating namespace.
      if (isNamespaceTerminating(error)) return undefined;
      // As in Kubernetes, AlreadyExists records no Warning Event, because a previous owner's pod with the same name may
      // still be terminating.
      if (isAlreadyExists(error)) throw error;
      const refusal = owner.kind === statefulSets.kind ? error : withoutRandomName(error, pod);
      const message = texts.notCreated(owner, pod, errorMessageOf(refusal));
      recorder.record(owner, { type: 'Warning', reason: 'FailedCreate', message });
      throw refusal;
    }
  };
  const remove = async (owner: KubeObject, pod: Pod, signal: AbortSignal): Promise<void> => {
    const { name, namespace, uid = '' } = pod.metadata;
    try {
      await resource.delete({ name, namespace }, { preconditions: { uid } }, { signal });
    } catch (error) {
      if (!isNotFound(error)) {
        const message = texts.notDeleted(owner, name, errorMessageOf(error));
        recorder.record(owner, { type: 'Warning', reason: 'FailedDelete', message });
        throw error;
      }
    }
    deletedUids.set(uidOf(owner), (deletedUids.get(uidOf(owner)) ?? new Set<string>()).add(uid));
    recorder.record(owner, { type: 'Normal', reason: 'SuccessfulDelete', message: texts.deleted(owner, name) });
  };
  const createAll = async (owner: KubeObject, wanted: readonly PodDraft[], signal: AbortSignal): Promise<Created> => {
    const made: Pod[] = [];
    const failure = await slowStart(wanted, async (draft) => {
      const answer = await create(owner, typeof draft === 'function' ? draft() : draft, signal);
      if (answer) made.push(answer);
    });
    return { made, failure };
  };

  return {
    async settle(owner, signal) {
      const unanswered = [...(open.get(uidOf(owner))?.values() ?? [])];
      if (unanswered.length > 0) {
        const { failure } = await createAll(owner, unanswered, signal);
        if (failure) throw failure;
        return false;
      }
      return written.areSeen(uidOf(owner), caches.of(pods).revision);
    },
    alive(owner, claimed) {
      const shown = claimed.filter((pod) => !isTerminating(pod));
      const deleted = deletedUids.get(uidOf(owner));
      if (!deleted) return shown;
      const still = shown.map(uidOf).filter((uid) => deleted.has(uid));
      if (still.length === 0) deletedUids.delete(uidOf(owner));
      else deletedUids.set(uidOf(owner), new Set(still));
      return shown.filter((pod) => !deleted.has(uidOf(pod)));
    },
    create: createAll,
    remove: (owner, surplus, signal) => slowStart(surplus, (pod) => remove(owner, pod, signal)),
    draw: (owner, template) =>
      podOfTemplate(
        owner,
        template,
        generatedName(`${owner.metadata.name}-`, () => randomness.next()),
      ),
  };
}

/**
 * Replaces the pod's name with its `generateName` prefix in errors from mutating admission, so that the message is the
 * same as in Kubernetes. In Kubernetes, the API server generates the name only after mutating admission.
 */
function withoutRandomName(error: unknown, { metadata: { name, generateName = name } }: Pod): unknown {
  const message = errorMessageOf(error);
  return classifyRejection({ message }) === 'pod-incomplete'
    ? new Error(message.replace(name, generateName), { cause: error })
    : error;
}

function uidOf({ metadata }: KubeObject): string {
  return metadata.uid ?? '';
}

/** Builds the owner's pod from a template. */
export function podOfTemplate(owner: KubeObject, template: PodTemplateSpec, name: string): Pod {
  const { labels, annotations, finalizers } = template.metadata;
  const ownerReferences = [controllerReference(owner)];
  const { namespace } = owner.metadata;
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: {
      name,
      generateName: `${owner.metadata.name}-`,
      namespace,
      labels,
      annotations,
      finalizers,
      ownerReferences,
    },
    spec: template.spec,
  };
}

/**
 * Creates the pod, or returns the existing pod with that name if the same owner controls it. Returns undefined if that
 * existing pod was deleted before it could be read.
 * @throws the AlreadyExists error if the existing pod is not controlled by the owner
 */
async function createOrFind(
  resource: ResourceClient<Pod>,
  owner: KubeObject,
  pod: Pod,
  signal: AbortSignal,
): Promise<Pod | undefined> {
  try {
    return await resource.create(pod, { signal, metadataOnly: true });
  } catch (error) {
    if (!isAlreadyExists(error)) throw error;
    const found = await readLive(resource, pod.metadata, signal);
    if (found && !isControlledBy(found, owner)) throw error;
    return found;
  }
}
