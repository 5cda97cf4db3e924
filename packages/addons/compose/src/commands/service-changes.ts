/** Puts the result of `planServices` into words. */
import type { StackService } from '../index.ts';
import { type ServiceState } from '../project/cluster/project-state.ts';
import { replacesReplicas } from '../project/cluster/recreation.ts';
import { isStopped } from './session/selection.ts';

/** Returns the progress texts for a service that `up` would write. */
export function describeChanges(
  { spec }: StackService,
  present: ServiceState | undefined,
  { isRecreated, mayGetNewImage }: { readonly isRecreated: boolean; readonly mayGetNewImage: boolean },
): readonly string[] {
  const start = spec.stopped || spec.replicas === 0 ? [] : ['Started'];
  if (!present) return ['Created', ...start];
  const [from, to] = [present.object.spec.replicas ?? 1, spec.replicas ?? 1];
  const changes = from === to ? [] : [`Scaled from ${from} to ${to}`];
  if (isRecreated) return [...changes, 'Recreated', ...start];
  if (mayGetNewImage) changes.push('Recreated if its image changes');
  if (replacesReplicas(spec, present))
    changes.push(...(isStopped(present) || from === 0 ? start : [start.length > 0 ? 'Restarted' : 'Stopped']));
  return changes.length > 0 ? changes : ['Unchanged'];
}
