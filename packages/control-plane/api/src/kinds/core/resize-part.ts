/**
 * Implements the `pods/resize` subresource, which changes the CPU and memory requests and limits of a running pod and of
 * its containers.
 */
import type { Container, Pod, PodSpec } from '../../object.ts';
import { isMirrorPod } from '../../pod/annotations.ts';
import { forbidden, invalidField, type FieldError } from '../../field-error.ts';
import { deepEqual } from '../../object-rules.ts';
import { hasPodLevelResources, withPodLevelDefaults } from '../../pod/pod-level-defaults.ts';
import { qosClassOf } from '../../pod/qos.ts';
import type { Part } from '../../resource.ts';
import { checkEach } from '../../validation/checks.ts';
import { replaceOnlySpec, podPartErrors } from './pod-part.ts';

const resizable = ['cpu', 'memory'] as const;
const sides = ['requests', 'limits'] as const;
const lists = ['containers', 'initContainers'] as const;

/**
 * Returns the old containers with the `resources` and `resizePolicy` from the request. A container whose name does not
 * match the old container at its index is passed through unchanged, and validation then rejects it.
 */
function resized(old: readonly Container[], sent: readonly Container[]): readonly Container[] {
  return sent.map((container, index) => {
    const { name, resources, resizePolicy } = container;
    const before = old[index];
    return before?.name === name ? { ...before, resources, resizePolicy } : container;
  });
}

/**
 * Returns the resource settings of a container that a resize may not change: resources other than CPU and memory,
 * claims, and the resize policy.
 */
function fixedPart({ resources, resizePolicy = [] }: Pick<Container, 'resources' | 'resizePolicy'>): unknown {
  const without = (side: (typeof sides)[number]) =>
    Object.fromEntries(
      Object.entries(resources?.[side] ?? {}).filter(([name]) => !resizable.some((one) => one === name)),
    );
  return { requests: without('requests'), limits: without('limits'), claims: resources?.claims, resizePolicy };
}

function orderErrors(spec: PodSpec, old: PodSpec): readonly FieldError[] {
  return lists.flatMap((list) => {
    const [now, before] = [spec[list] ?? [], old[list] ?? []];
    if (now.length !== before.length)
      return [forbidden(`spec.${list}`, `${list} may not be added or removed on resize`)];
    return checkEach(now, `spec.${list}`, ({ name }, at, index) =>
      name === before[index]?.name
        ? []
        : [forbidden(`${at}.name`, `${list} may not be renamed or reordered on resize`)],
    );
  });
}

function removalErrors(
  { resources }: Container | PodSpec,
  old: Container | PodSpec,
  path: string,
): readonly FieldError[] {
  return sides.flatMap((side) => {
    const isRemoved = Object.keys(old.resources?.[side] ?? {}).some((name) => resources?.[side]?.[name] === undefined);
    return isRemoved
      ? [
          forbidden(
            `${path}.resources.${side}`,
            `${path === 'spec' ? 'pod-level ' : ''}resource ${side} cannot be removed`,
          ),
        ]
      : [];
  });
}

function containerErrors(container: Container, old: Container, path: string): readonly FieldError[] {
  const isFixed = deepEqual(fixedPart(container), fixedPart(old));
  return [
    ...removalErrors(container, old, path),
    ...(isFixed ? [] : [forbidden('spec', 'only cpu and memory resources are mutable')]),
  ];
}

function initContainerErrors(container: Container, old: Container, path: string): readonly FieldError[] {
  const isFixed = deepEqual(fixedPart(container), fixedPart(old));
  const needsRestart = container.resizePolicy?.some(({ restartPolicy }) => restartPolicy === 'RestartContainer');
  return [
    ...removalErrors(container, old, path),
    ...(isFixed ? [] : [forbidden(path, 'only cpu and memory resources for init or sidecar containers are mutable')]),
    ...(needsRestart === true && container.restartPolicy !== 'Always' && !deepEqual(container, old)
      ? [forbidden(path, 'non-sidecar init containers with a resize policy of RestartContainer cannot be resized')]
      : []),
  ];
}

function podLevelErrors(spec: PodSpec, old: PodSpec): readonly FieldError[] {
  if (!hasPodLevelResources(spec) && !hasPodLevelResources(old)) return [];
  const isFixed = deepEqual(fixedPart(spec), fixedPart(old));
  return [
    ...removalErrors(spec, old, 'spec'),
    ...(isFixed ? [] : [forbidden('spec', 'only cpu and memory resources are mutable at pod-level')]),
  ];
}

function changeErrors(spec: PodSpec, old: PodSpec): readonly FieldError[] {
  const misplaced = orderErrors(spec, old);
  if (misplaced.length > 0) return misplaced;
  const checks = { containers: containerErrors, initContainers: initContainerErrors };
  return lists.flatMap((list) =>
    checkEach(spec[list], `spec.${list}`, (container, at, index) =>
      checks[list](container, old[list]?.[index] ?? container, at),
    ),
  );
}

function resizeErrors(pod: Pod, old: Pod): readonly FieldError[] {
  const { spec } = pod;
  if (isMirrorPod(old)) return [forbidden('[]', 'static pods cannot be resized')];
  if (old.spec.os?.name === 'windows') return [forbidden('[]', 'windows pods cannot be resized')];
  const qosClass = old.status?.qosClass ?? qosClassOf(old.spec);
  // A kubelet that supports resizing reports `resources` in the status of each running container, so a missing field
  // means that the node cannot resize.
  const running = old.status?.containerStatuses?.find(({ state }) => state?.running);
  return [
    ...podPartErrors(pod, old),
    ...(qosClass === qosClassOf(spec)
      ? []
      : [invalidField('spec', qosClass, 'Pod QOS Class may not change as a result of resizing')]),
    ...(running && !running.resources ? [forbidden('spec', 'Pod running on node without support for resize')] : []),
    ...podLevelErrors(spec, old.spec),
    ...changeErrors(spec, old.spec),
  ];
}

export const resizePart: Part = {
  view: (stored) => stored,
  merged: (sent) => sent,
  rules: {
    prepare: (object: Pod, old: Pod) => {
      const sent = object.spec;
      const { containers, initContainers = [] } = old.spec;
      return replaceOnlySpec(
        object,
        old,
        withPodLevelDefaults({
          ...old.spec,
          ...(sent.resources && { resources: sent.resources }),
          containers: resized(containers, sent.containers),
          initContainers: sent.initContainers && resized(initContainers, sent.initContainers),
        }),
      );
    },
    validate: resizeErrors,
  },
};
