/** Describes how clients of one API version read and write a main resource or a subresource. */
import { type BodyType, bodyType } from '../decode-body.ts';
import { apiVersionOf } from '../registration/kind-registry.ts';
import type { Kind } from '../kind.ts';
import type { KubeObject } from '../object.ts';
import type { Part } from '../resource.ts';
import { servedSubresources } from '../served-version.ts';

export interface ServedPart extends Part {
  readonly type: BodyType<KubeObject>;
}

const wholeObject: Part = { view: (stored) => stored, merged: (sent) => sent, rules: 'object' };

/**
 * Returns how a main resource or subresource is read and written in the kind's version.
 * @param subresource the name of the subresource, or the empty string for the main resource.
 * @returns undefined if the subresource does not exist or has a dedicated handler, as logs and evictions do.
 */
export function servedPart(kind: Kind, subresource: string): ServedPart | undefined {
  if (subresource === '') return inVersion(kind, wholeObject);
  const row = servedSubresources(kind).find(({ name }) => name === subresource);
  if (!row?.part || !row.model) return undefined;
  if (row.model === kind.model) return inVersion(kind, row.part);
  const { responseKind, model } = row;
  const type = bodyType(apiVersionOf(responseKind), responseKind.kind, model);
  return { ...row.part, type: type as BodyType<KubeObject> };
}

function inVersion(kind: Kind, { view, merged, rules }: Part): ServedPart {
  return {
    type: kind,
    view: (stored) => kind.fromStored(view(stored)),
    merged: (sent, stored, now) => merged(kind.toStored(sent), stored, now),
    rules,
  };
}
