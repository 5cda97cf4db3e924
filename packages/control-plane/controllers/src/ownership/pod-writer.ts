/**
 * Creates and removes the pods of an owner so that their count stays exact, even if a controller dies or an answer is
 * lost.
 *
 * - A pod's name is generated here, not by the server. A create whose answer was lost is _open_: it is sent again under
 *   the same name before anything is counted, and "created" and "already exists" then both mean that there is one pod
 *   of that name.
 * - After creates, nothing is counted for the owner until the pod cache has reached the newest version they returned.
 * - A pod whose delete was sent counts as gone from then on, even while the cache still shows it.
 *
 * Creates come in batches of 1, 2, 4, …: a template that the server refuses costs one call for each try, not hundreds.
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

/** A pod that differs from its template is built only when its turn comes: the template may be large, and a quota may refuse the first pod. */
type PodDraft = Pod | (() => Pod);

export interface Created {
  /** The pods that exist now. Only their metadata is sure to be as stored. */
  readonly made: readonly Pod[];
  /** The first failure, if there was one. */
  readonly failure: Error | undefined;
}

export interface PodWriter {
  /**
   * Whether the cache's pods may be counted. Open creates are sent again first. If there were any, or the cache lags
   * behind, the result is false and the owner must be reconciled again.
   */
  settle(owner: KubeObject, signal: AbortSignal): Promise<boolean>;
  /** The pods that stay: neither being deleted, nor deleted by this term. */
  alive(owner: KubeObject, claimed: readonly Pod[]): readonly Pod[];
  create(owner: KubeObject, wanted: readonly PodDraft[], signal: AbortSignal): Promise<Created>;
  /** @returns the first failure, if there was one. */
  remove(owner: KubeObject, surplus: readonly Pod[], signal: AbortSignal): Promise<Error | undefined>;
  /** Makes a pod from the template, with a new random name. */
  draw(owner: KubeObject, template: PodTemplateSpec): Pod;
}

/** The messages of the owner's events about its pods. */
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
  // The writes of a batch, and those of other owners at the same moment, are sent in one call.
  const resource = client.withBatchedWrites().resource(pods);
  const written = createOwnWrites();
  /** Uid of the owner → name → the pod whose create may have been lost. */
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
      // A create without an answer may have succeeded, so the pod's name stays open.
      if (isUnreachable(error)) throw error;
      close();
      // The namespace is being deleted, so the owner will be deleted too.
      if (isNamespaceTerminating(error)) return undefined;
      // As in Kubernetes, a taken name is no warning: the pod of a previous owner may still be terminating.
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

/** The refusals of the mutating admission plugins, which run before an API server generates a name. */
const earlyRefusal =
  /is forbidden: (error looking up service account|no PriorityClass with name|the \w+ value of (priority|PreemptionPolicy)|pod rejected: )/;

/** Kubernetes leaves the name to the API server, so its early refusals name only the prefix. Ours read the same. */
function withoutRandomName(error: unknown, { metadata: { name, generateName = name } }: Pod): unknown {
  const message = errorMessageOf(error);
  return earlyRefusal.test(message) ? new Error(message.replace(name, generateName), { cause: error }) : error;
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
 * Returns undefined when the name was taken, but the pod was gone before it could be read. A pod of another owner is
 * a failure.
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
