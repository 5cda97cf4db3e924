/** The facts about a pod that the rules of its containers need. */
import type { Container, ObjectMeta, PodSpec, Volume } from '../object.ts';

export interface PodContext {
  readonly spec: PodSpec;
  /** The metadata of a pod; undefined for a template, whose metadata don't count. */
  readonly metadata: ObjectMeta | undefined;
  /** Volumes without errors, by name: only those can be mounted. */
  readonly volumes: ReadonlyMap<string, Volume>;
  /** Names of the pod's resource claims. */
  readonly claimNames: ReadonlySet<string>;
}

/** Whether the pod's users are those of the machine. */
export function hasHostUsers({ hostUsers }: PodSpec): boolean {
  return hostUsers !== false;
}

/** Init, main and ephemeral containers, each with its path. `path` is that of the spec. */
export function allContainers(spec: PodSpec, path: string): readonly (readonly [container: Container, path: string])[] {
  return (['initContainers', 'containers', 'ephemeralContainers'] as const).flatMap((list) =>
    (spec[list] ?? []).map((container, index) => [container, `${path}.${list}[${index}]`] as const),
  );
}
