/**
 * Places a hold (an exclusive lock) on a PersistentVolumeClaim, so that no pod uses it while it is copied or replaced.
 *
 * The hold is an annotation on the PersistentVolume, which the scheduler and the kubelets respect. Pods that use the
 * volume are deleted, and their replacements wait until the hold ends. Nothing else is changed, so nothing needs to be
 * undone: if the holder dies, the provisioner removes the annotation after a timeout. Safety does not depend on that
 * timeout, because a holder's result is accepted only if its hold is still in place afterwards.
 */
import { randomUUID } from 'node:crypto';
import {
  ApiError,
  type PersistentVolume,
  type Pod,
  type VolumeHold,
  holdAnnotation,
  holdTimeoutMs,
  isReady,
  nodeOfVolume,
  pods,
  readHold,
  withAnnotations,
} from '@flotilla/api';
import { evictPod, nameKey, unlessNotFound } from '@flotilla/api-client';
import {
  type Check,
  OperatingError,
  errorMessageOf,
  findLastingProblem,
  poll,
  repeat,
  shellWord,
  timeoutSignal,
} from '@flotilla/base';
import { changeVolume } from './change-volume.ts';
import { listClaimPods, whyNotReplaceable } from './claim-pods.ts';
import { getVolume, isDeclaredOff, nodesWithData, surveyNodes } from './claim-state.ts';
import { type ClaimName, type VolumeContext, unusableClaimError } from './context.ts';
import { askKubelet } from './kubelet-calls.ts';
import { listLinkedClaims } from './shared-claims.ts';
import { findStopObstacle } from './stop-obstacles.ts';

const renewalMs = 5_000;
const pollMs = 250;
const releaseTimeoutMs = 20_000;

export interface Hold {
  /**
   * The context for work that is done while the claim is held (locked). Its signal is also aborted if the lock is lost.
   */
  readonly context: VolumeContext;
  /** The PersistentVolume as it was when this hold (an exclusive lock) was placed on it. */
  readonly volume: PersistentVolume;
  /**
   * Deletes the pods that use the volume, respecting their grace period, and waits until they have stopped.
   * @param node stop only the pods on this node, for a volume that has a directory on every node
   * @throws OperatingError `VOLUME_UNUSABLE`, before any pod is deleted, if one of the pods would not be recreated, or
   *   `POD_PROTECTED` if a disruption budget or a terminating claim needs one of them
   */
  stopPods(node?: string): Promise<void>;
  /**
   * Checks that the hold is still in place.
   * @throws OperatingError `VOLUME_HELD` if the hold was lost
   */
  confirm(): Promise<void>;
  /**
   * Releases the exclusive lock (the hold) on the volume, and changes the volume in the same write.
   * @throws OperatingError `VOLUME_HELD` if the hold was lost
   */
  commit(changed: Change): Promise<void>;
  /**
   * Releases this lock on the volume, after which no call of `commit` can take effect. This works even after the user
   * has interrupted the command.
   * @returns the volume after the release, or undefined if the update failed
   */
  release(): Promise<PersistentVolume | undefined>;
}

interface Change {
  apply(volume: PersistentVolume): PersistentVolume;
  isApplied(volume: PersistentVolume): boolean;
}

/**
 * Runs `use` while no pod uses the claim, or any claim of another Compose project that shares its directory. The pods
 * start again afterwards, even if `use` fails or this process dies.
 * @param purpose completes the message "the claim is held for", as in "a backup"
 * @throws OperatingError `VOLUME_UNUSABLE` if the claim cannot be held or its pods cannot be stopped, or `VOLUME_HELD`
 *   if another command holds the claim or the hold was lost during `use`
 */
export async function holdClaim<T>(
  context: VolumeContext,
  claim: ClaimName,
  purpose: string,
  use: (held: VolumeContext) => Promise<T>,
): Promise<T> {
  const own = await acquireHold(context, claim, purpose);
  const holds = [own];
  try {
    const listLinks = () => listLinkedClaims(own.context, own.volume.metadata.name);
    let held = own.context;
    // Other Compose projects may use the same directory through their own PersistentVolumes, so lock those too. A
    // kubelet can read only the PersistentVolumes of its own pods, so it would not see the lock on the original volume.
    for (const link of await listLinks()) {
      const hold = await holdVolume(held, { claim: link, name: link.volume.metadata.name, purpose });
      holds.push(hold);
      held = hold.context;
    }
    for (const hold of holds) await hold.stopPods();
    const result = await use(held);
    for (const hold of holds) await hold.confirm();
    const isNew = ({ metadata }: PersistentVolume) => !holds.some(({ volume }) => volume.metadata.uid === metadata.uid);
    const late = (await listLinks()).find(({ volume }) => isNew(volume));
    if (late) {
      const message = `the Compose project ${late.namespace} began to use claim ${nameKey(claim)} while it was held: try again`;
      throw new OperatingError('VOLUME_HELD', message);
    }
    return result;
  } finally {
    for (const hold of holds) await hold.release();
  }
}

/**
 * Places a hold (an exclusive lock) on a PersistentVolumeClaim. The caller must release the hold.
 * @throws OperatingError `VOLUME_UNUSABLE` if the claim has no usable volume, or `VOLUME_HELD` if another command holds
 *   it
 */
export async function acquireHold(context: VolumeContext, claim: ClaimName, purpose: string): Promise<Hold> {
  return holdVolume(context, { claim, name: (await getVolume(context, claim)).metadata.name, purpose });
}

/**
 * Places a hold (an exclusive lock that keeps pods away) on a PersistentVolume. The hold is renewed until it is
 * committed or released.
 * @param name the name of the claim's PersistentVolume
 */
async function holdVolume(
  context: VolumeContext,
  { claim, name, purpose }: { readonly claim: ClaimName; readonly name: string; readonly purpose: string },
): Promise<Hold> {
  const { clock, report } = context;
  const id = randomUUID();
  const isOurs = (volume: PersistentVolume): boolean => readHold(volume)?.id === id;
  const lost = new OperatingError(
    'VOLUME_HELD',
    `the hold on claim ${nameKey(claim)} has expired, so pods may have used it: try again`,
  );
  const [loss, end] = [new AbortController(), new AbortController()];
  const held = { ...context, signal: AbortSignal.any([context.signal, loss.signal]) };
  const withoutHold = (volume: PersistentVolume): PersistentVolume =>
    withAnnotations(volume, { [holdAnnotation]: undefined });
  const requireOurs = (volume: PersistentVolume): void => {
    if (!isOurs(volume)) throw lost;
  };

  const keepRenewing = async (): Promise<void> => {
    let renewals = 0;
    const round = async (): Promise<void> => {
      renewals++;
      await changeVolume({ ...context, signal: end.signal }, name, (current) => {
        requireOurs(current);
        return withHold(current, { id, purpose, renewals });
      });
    };
    await repeat(round, { clock, signal: end.signal, periodMs: renewalMs, initialDelayMs: renewalMs });
  };

  const volume = await takeHold(context, { claim, name, hold: { id, purpose, renewals: 0 } });
  const renewing = keepRenewing().catch((error: unknown) => {
    if (!end.signal.aborted) loss.abort(error);
  });
  const stopRenewing = (): Promise<void> => {
    end.abort();
    return renewing;
  };
  return {
    context: held,
    volume,
    stopPods: (node) => stopPods(held, { claim, volume, node }),
    confirm: async () => requireOurs(await changeVolume(held, name, () => undefined)),
    async commit({ apply, isApplied }) {
      await stopRenewing();
      await changeVolume(held, name, (current) => {
        if (isApplied(current)) return undefined;
        requireOurs(current);
        return withoutHold(apply(current));
      });
    },
    async release() {
      await stopRenewing();
      const releasing = { ...context, signal: timeoutSignal(releaseTimeoutMs) };
      try {
        return await changeVolume(releasing, name, (current) => (isOurs(current) ? withoutHold(current) : undefined));
      } catch (error) {
        const when = `the cluster releases it after ${holdTimeoutMs / 1000} s`;
        report(`Warning: claim ${nameKey(claim)} could not be released (${errorMessageOf(error)}); ${when}`);
        return undefined;
      }
    },
  };
}

function withHold(volume: PersistentVolume, hold: VolumeHold): PersistentVolume {
  return withAnnotations(volume, { [holdAnnotation]: JSON.stringify(hold) });
}

/**
 * Writes the annotation that places a hold (an exclusive lock) on the PersistentVolume. If another hold exists, waits
 * for it to expire, but fails as soon as its holder renews it.
 */
async function takeHold(
  context: VolumeContext,
  { claim, name, hold }: { readonly claim: ClaimName; readonly name: string; readonly hold: VolumeHold },
): Promise<PersistentVolume> {
  const { clock, signal, report } = context;
  const deadlineMs = clock.monotonicMs() + 4 * holdTimeoutMs;
  let first: VolumeHold | undefined;
  return await poll(
    async () => {
      const volume = await changeVolume(context, name, (current) =>
        readHold(current) ? undefined : withHold(current, hold),
      );
      const other = readHold(volume);
      if (!other || other.id === hold.id) return volume;
      const text = `claim ${nameKey(claim)} is held for ${other.purpose}`;
      if (!first) report(`${text}; waiting up to ${holdTimeoutMs / 1000} s, in case that command has died`);
      first ??= other;
      if (other.id !== first.id || other.renewals !== first.renewals || clock.monotonicMs() > deadlineMs)
        throw new OperatingError('VOLUME_HELD', `${text}: try again when that has ended`);
      return undefined;
    },
    { clock, signal, interval: 4 * pollMs },
  );
}

interface Stopping {
  readonly claim: ClaimName;
  readonly volume: PersistentVolume;
  readonly node: string | undefined;
}

/**
 * Deletes the pods that use the volume and waits until they have stopped. The kubelets are asked which pods those are,
 * because the API cannot show it: a pod may be about to start, or may still run after a forced deletion.
 */
async function stopPods(context: VolumeContext, stopping: Stopping): Promise<void> {
  const { clock, report } = context;
  const { claim } = stopping;
  const nodes = await nodesToAsk(context, stopping);
  const query = { namespace: claim.namespace, claim: claim.name };
  const stopped = new Set<string | undefined>();
  let graceEndMs = -Infinity;
  const whatStillRuns: Check = async ({ measure, noteProgress }) => {
    const answers = await measure(
      Promise.all(nodes.map((node) => askKubelet(context, { node, operation: 'users', query }))),
    );
    const uids = answers.flatMap(({ podUids }) => podUids);
    if (uids.length === 0) return undefined;
    const isNew = ({ metadata: { uid = '' } }: Pod): boolean => uids.includes(uid) && !stopped.has(uid);
    const users = uids.every((uid) => stopped.has(uid)) ? [] : (await listClaimPods(context, claim)).filter(isNew);
    const [refusal] = users.flatMap((pod) => whyNotReplaceable(pod, claim.name) ?? []);
    if (refusal !== undefined) throw unusableClaimError(claim, refusal);
    const obstacle = await findStopObstacle(context, users);
    if (obstacle) throw new OperatingError('POD_PROTECTED', obstacle.reason);
    for (const pod of users) {
      const { metadata, spec } = pod;
      const graceSeconds = Number(spec.terminationGracePeriodSeconds ?? 30);
      report(`stopping pod ${metadata.name}, which may take ${graceSeconds} s`);
      await stopPod(context, pod);
      stopped.add(metadata.uid);
      graceEndMs = Math.max(graceEndMs, clock.monotonicMs() + graceSeconds * 1000);
    }
    if (clock.monotonicMs() <= graceEndMs) noteProgress();
    return `claim ${nameKey(claim)} is still used by the pods with the uids ${uids.join(', ')}`;
  };
  const problem = await findLastingProblem(context, whatStillRuns, { pollMs, retries: () => false });
  if (problem !== undefined) throw new OperatingError('VOLUME_UNUSABLE', problem);
}

/** Evicts a Ready pod, so that its disruption budget counts it at once. Any other pod is simply deleted. */
async function stopPod({ api, signal }: VolumeContext, pod: Pod): Promise<void> {
  const { namespace, name, uid = '' } = pod.metadata;
  const deleteOptions = { preconditions: { uid } };
  if (!isReady(pod)) {
    await unlessNotFound(api.resource(pods).delete({ namespace, name }, deleteOptions, { signal }));
    return;
  }
  await unlessNotFound(evictPod(api, { namespace, name }, { deleteOptions, signal })).catch((cause: unknown) => {
    if (!(cause instanceof ApiError)) throw cause;
    throw new OperatingError('POD_PROTECTED', `pod ${name} could not be evicted: ${cause.message}`, { cause });
  });
}

/**
 * Returns the nodes on which a pod may be using the volume, except nodes that were removed or marked out of service.
 */
async function nodesToAsk(context: VolumeContext, { claim, volume, node }: Stopping): Promise<readonly string[]> {
  const survey = await surveyNodes(context);
  const isShared = nodeOfVolume(volume) === undefined;
  const candidates = isShared
    ? [...survey.running, ...(await listClaimPods(context, claim)).flatMap(({ spec }) => spec.nodeName || [])]
    : nodesWithData(volume, survey.nodes.values()).filter((name) => name === (node ?? name));
  const names = [...new Set(candidates)].filter((name) => !isDeclaredOff(survey.nodes.get(name)));
  const silent = names.find((name) => !isReady(survey.nodes.get(name)));
  if (silent === undefined) return names;
  const remedy = `if the machine is gone for good, say so with \`flotilla node remove ${shellWord(silent)}\``;
  throw unusableClaimError(claim, `may be in use on node ${silent}, which is not Ready: ${remedy}`);
}
