/** Defines `PodContext`, the information about a pod that is needed to validate its containers. */
import type { Container, ObjectMeta, PodSpec, Volume } from '../object.ts';

export interface PodContext {
  readonly spec: PodSpec;
  /**
   * The metadata of the pod. Undefined when a pod template is validated, because the rules that use this metadata apply
   * only to pods.
   */
  readonly metadata: ObjectMeta | undefined;
  /** The volumes that passed validation, by name. A container may mount only these volumes. */
  readonly volumes: ReadonlyMap<string, Volume>;
  /** Names of the pod's resource claims. */
  readonly claimNames: ReadonlySet<string>;
}

/** Returns true if the pod runs in the host's user namespace. */
export function hasHostUsers({ hostUsers }: PodSpec): boolean {
  return hostUsers !== false;
}

/**
 * Returns the init, regular and ephemeral containers of a pod, each with its field path. `path` is the field path of
 * the spec.
 */
export function allContainers(spec: PodSpec, path: string): readonly (readonly [container: Container, path: string])[] {
  return (['initContainers', 'containers', 'ephemeralContainers'] as const).flatMap((list) =>
    (spec[list] ?? []).map((container, index) => [container, `${path}.${list}[${index}]`] as const),
  );
}
