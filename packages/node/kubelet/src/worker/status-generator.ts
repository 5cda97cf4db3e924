/**
 * Builds a pod's status. The state of its containers comes from the parts of the pod worker that probe, start and
 * resize them.
 */
import type { PodStatus } from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import type { Resizer } from '../container/resizer.ts';
import type { HookFailures, Pause } from '../docker/hooks.ts';
import type { NodeClaims } from '../dra/node-claims.ts';
import type { NodeDescription } from '../node/node-description.ts';
import { withPodLimits } from '../pod/pod-limits.ts';
import { withTerminationMessage } from '../pod/termination-message.ts';
import type { Prober } from '../probe/prober.ts';
import { computePodStatus, type PodProgress } from '../status/pod-status.ts';
import type { ContainerSync } from './container-sync.ts';

export interface StatusGeneratorOptions {
  readonly node: NodeDescription;
  readonly podsDirectory: string;
  readonly prober: Prober;
  readonly sync: ContainerSync;
  readonly resizer: Resizer;
  readonly hookFailures: HookFailures;
  readonly pause: Pause;
  readonly claims: Pick<NodeClaims, 'healthOf'>;
  readonly clock: Clock;
}

export function statusGenerator(options: StatusGeneratorOptions): (progress: PodProgress) => PodStatus {
  const { node, podsDirectory, prober, sync, resizer, hookFailures, pause, claims, clock } = options;
  return (progress) => {
    const { pod, view } = progress;
    const containers = view.containers.map((container) =>
      withTerminationMessage(podsDirectory, pod, hookFailures.explain(pod, container)),
    );
    const wanted = withPodLimits(pod);
    const granted = resizer.granted(wanted);
    return computePodStatus({
      ...progress,
      view: { ...view, containers },
      runtimeName: node.runtimeName,
      hostAddresses: node.hostAddresses,
      nowMs: clock.wallMs(),
      waitingOf: sync.waitingOf,
      isReplaced: sync.isReplaced,
      isReady: prober.isReady,
      isReadinessPending: prober.isReadinessPending,
      isStarted: (id) => prober.healthOf(id).started,
      resourcesOf: resizer.resourcesOf,
      granted: granted === wanted ? undefined : granted,
      resize: progress.terminating ? undefined : resizer.conditionOf(pod, view),
      deviceHealthOf: (container) => claims.healthOf(pod, container),
      size: resizer.size,
      pause: pause.conditionFor(view),
    });
  };
}
