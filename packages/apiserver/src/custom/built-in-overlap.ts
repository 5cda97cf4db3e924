/** A definition can name the group and plural of a built-in resource, and with them that resource's keys in the store. */
import type { CustomResourceDefinition, Kind } from '@flotilla/api';

/** Such a definition is not served, and deleting it deletes no objects: the objects under its keys are not its own. */
export function overlapsBuiltIn({ spec }: CustomResourceDefinition, kinds: readonly Kind[]): boolean {
  return kinds.some(
    ({ conversion, group, plural }) => !conversion && group === spec.group && plural === spec.names.plural,
  );
}
