/** Creates and deletes pods of one template until the wanted number is active. */
import type { KubeObject, Pod, PodTemplateSpec } from '@flotilla/api';
import { isActive } from '../pod/state.ts';
import type { PodWriter } from './pod-writer.ts';
import { leastWanted } from './ranking.ts';
import { burstMax } from './slow-start.ts';

export interface ExactPods {
  readonly owner: KubeObject;
  readonly template: PodTemplateSpec;
  readonly replicas: number;
  /** The owner's pods that did not finish, as a settled cache shows them. */
  readonly claimed: readonly Pod[];
}

export interface Scaled {
  /** Whether anything was written. If so, the owner must be reconciled again. */
  readonly changed: boolean;
  /** The new pods, which the cache may not show yet. */
  readonly made: readonly Pod[];
  /** Why not everything could be done. */
  readonly failure: Error | undefined;
}

export const unscaled: Scaled = { changed: false, made: [], failure: undefined };

export async function scalePods(
  writer: PodWriter,
  { owner, template, replicas, claimed }: ExactPods,
  signal: AbortSignal,
): Promise<Scaled> {
  const active = writer.alive(owner, claimed).filter(isActive);
  const missing = replicas - active.length;
  if (missing === 0) return unscaled;
  if (missing < 0) {
    const surplus = leastWanted(active, Math.min(-missing, burstMax));
    return { changed: true, made: [], failure: await writer.remove(owner, surplus, signal) };
  }
  const wanted = new Map<string, Pod>();
  while (wanted.size < Math.min(missing, burstMax)) {
    const pod = writer.draw(owner, template);
    wanted.set(pod.metadata.name, pod);
  }
  return { changed: true, ...(await writer.create(owner, [...wanted.values()], signal)) };
}
