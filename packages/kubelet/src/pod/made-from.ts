/**
 * The configuration of a container, as far as it may change while the container runs. The runtime keeps it as an annotation, also for the
 * next kubelet.
 */
import type { Container, ResourceRequirements } from '@flotilla/api';
import { isRecord } from '@flotilla/base';

const annotation = 'flotilla.container.made-from';

export interface MadeFrom {
  readonly image: string;
  readonly resources: ResourceRequirements;
}

export function madeFromAnnotation({ image = '', resources = {} }: Container): Readonly<Record<string, string>> {
  return { [annotation]: JSON.stringify({ image, resources }) };
}

/** Undefined for a container that an older kubelet made. */
export function madeFrom(annotations: Readonly<Record<string, string>>): MadeFrom | undefined {
  const text = annotations[annotation];
  const value: unknown = text === undefined ? undefined : JSON.parse(text);
  const isMadeFrom = (one: unknown): one is MadeFrom => isRecord(one) && typeof one['image'] === 'string';
  return isMadeFrom(value) ? value : undefined;
}
