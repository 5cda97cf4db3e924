/** Drops the fields of a pod spec whose feature gate is off by default in Kubernetes. */
import type { Container, PodSpec, PodTemplateSpec } from '../object.ts';

const containerLists = ['containers', 'initContainers', 'ephemeralContainers'] as const;

const hasStopSignal = ({ lifecycle }: Container): boolean => lifecycle?.stopSignal !== undefined;

/** Removes the `stopSignal` of a container, and also its `lifecycle` if that has no hooks. */
function withoutStopSignal(container: Container): Container {
  const { stopSignal, ...hooks } = container.lifecycle ?? {};
  if (stopSignal === undefined) return container;
  return { ...container, lifecycle: hooks.postStart || hooks.preStop ? hooks : undefined };
}

/**
 * Drops the fields of a pod or pod template whose feature gate is off in Kubernetes. This applies to the `stopSignal`
 * of a container (`ContainerStopSignals`). The function runs on every create and update, so it copies nothing unless it
 * drops a field.
 */
export function dropDisabledPodFields<T extends { readonly spec: PodSpec }>(pod: T): T {
  let { spec } = pod;
  for (const list of containerLists) {
    const containers = spec[list];
    if (containers?.some(hasStopSignal)) spec = { ...spec, [list]: containers.map(withoutStopSignal) };
  }
  return spec === pod.spec ? pod : { ...pod, spec };
}

interface TemplateHolder {
  readonly template?: PodTemplateSpec | undefined;
}

/** Drops the fields whose feature gate is off from the pod template in `holder.template`. */
export function dropDisabledTemplateFields<T extends TemplateHolder>(holder: T): T {
  const template = holder.template && dropDisabledPodFields(holder.template);
  return template === holder.template ? holder : { ...holder, template };
}

/** Drops the fields whose feature gate is off from the pod template in a workload's `spec.template`. */
export function dropDisabledWorkloadFields<T extends { readonly spec: TemplateHolder }>(workload: T): T {
  const spec = dropDisabledTemplateFields(workload.spec);
  return spec === workload.spec ? workload : { ...workload, spec };
}
