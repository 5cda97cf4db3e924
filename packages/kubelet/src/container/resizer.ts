/**
 * Resizes the containers of one pod while they run, after somebody wrote to `pods/resize`. A change that the node has
 * no room for waits, and the pod's conditions say so; a change that needs a restart of a container is left to the
 * caller.
 */
import { type Container, type Pod, type ResourceRequirements, deepEqual, quantityUnits } from '@flotilla/api';
import { messageOf } from '@flotilla/base';
import { containerOf } from '../pod/pod-spec.ts';
import { linuxResources } from './config/linux-resources.ts';
import type { ContainerView, PodView } from '../pod/pod-view.ts';
import type { PodSurroundings } from '../worker/surroundings.ts';

export interface ResizeCondition {
  readonly type: 'PodResizePending' | 'PodResizeInProgress';
  readonly reason: string;
  readonly message: string;
}

export interface Resizer {
  /** @returns the containers that must be started anew for their change */
  run(pod: Pod, view: PodView): Promise<readonly ContainerView[]>;
  /** Returns the present resources of a container. */
  resourcesOf(view: ContainerView): ResourceRequirements;
  /** The reason why the pod does not have its wanted resources. */
  readonly condition: ResizeCondition | undefined;
}

const resizable = ['cpu', 'memory'] as const;
type Resizable = (typeof resizable)[number];

export function createResizer(surroundings: PodSurroundings): Resizer {
  /** Container id → its resources since the last resize. */
  const resized = new Map<string, ResourceRequirements>();
  let condition: ResizeCondition | undefined;

  const resourcesOf = ({ id, madeFrom }: ContainerView): ResourceRequirements =>
    resized.get(id) ?? madeFrom?.resources ?? {};

  /** Undefined when it was done; otherwise why it can't be done now. */
  const resize = async (view: ContainerView, { resources = {} }: Container): Promise<string | undefined> => {
    const [before, after] = [resourcesOf(view).limits?.['memory'], resources.limits?.['memory']];
    if (after !== undefined && quantityUnits(after) < quantityUnits(before ?? after)) {
      const { stats } = await surroundings.stats.listContainerStats({ filter: { id: view.id } });
      const used = stats[0]?.memory.working_set_bytes.value ?? 0;
      if (used > quantityUnits(after)) return `container ${view.name} uses ${used} bytes of memory, more than ${after}`;
    }
    try {
      await surroundings.runtime.updateContainerResources({ container_id: view.id, linux: linuxResources(resources) });
      resized.set(view.id, resources);
      return undefined;
    } catch (error) {
      return messageOf(error);
    }
  };

  return {
    resourcesOf,
    get condition() {
      return condition;
    },
    async run(pod, view) {
      condition = undefined;
      const changes = view.containers.flatMap((one) => {
        const container = containerOf(pod, one.name);
        if (one.state !== 'CONTAINER_RUNNING' || !one.madeFrom || !container) return [];
        const changed = changedResources(resourcesOf(one), container.resources);
        return changed.length > 0 ? [{ view: one, container, changed }] : [];
      });
      if (changes.length === 0) return [];
      const refusal = surroundings.resizeRefusalOf(pod);
      if (refusal) {
        condition = { type: 'PodResizePending', ...refusal };
        return [];
      }
      const toRestart = changes.filter(({ container, changed }) => mustRestart(container, changed));
      for (const change of changes.filter((one) => !toRestart.includes(one))) {
        const problem = await resize(change.view, change.container);
        if (problem !== undefined) condition = { type: 'PodResizeInProgress', reason: 'Error', message: problem };
      }
      return toRestart.map((change) => change.view);
    },
  };
}

function changedResources(now: ResourceRequirements, wanted: ResourceRequirements = {}): readonly Resizable[] {
  const of = ({ requests, limits }: ResourceRequirements, name: Resizable) => [requests?.[name], limits?.[name]];
  return resizable.filter((name) => !deepEqual(of(now, name), of(wanted, name)));
}

function mustRestart({ resizePolicy = [] }: Container, changed: readonly Resizable[]): boolean {
  return resizePolicy.some(
    ({ resourceName, restartPolicy }) =>
      restartPolicy === 'RestartContainer' && changed.some((name) => name === resourceName),
  );
}
