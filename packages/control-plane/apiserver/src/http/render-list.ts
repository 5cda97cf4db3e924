/**
 * Encodes a list in the negotiated shape and format. The objects are converted and encoded one group at a time,
 * so the cost of a step doesn't depend on the length of the list.
 */
import { stringifyExactJson } from '@flotilla/base';
import { type Kind, type ListMeta, frameProtobufItems, objectJson, protobufItemEncoder } from '@flotilla/api';
import { sizeOfVersion } from '../cache/packed-version.ts';
import type { Version } from '../cache/version.ts';
import type { ListResult } from '../registry/list.ts';
import type { RequestContext } from '../registry/request.ts';
import { groupsOf, runInSteps, stepBytes } from '../request/scheduler.ts';
import type { Body } from './exchange.ts';
import { protobuf } from './format.ts';
import { type Rendering, bytesIn, metadataOnly, objectIn, table } from './render.ts';

export function listMeta({ revision, continue: token, remainingItemCount }: ListResult): ListMeta {
  return {
    resourceVersion: String(revision),
    ...(token !== '' && { continue: token }),
    ...(remainingItemCount !== undefined && { remainingItemCount }),
  };
}

export interface Listed {
  readonly versions: readonly Version[];
  readonly metadata: ListMeta;
}

export const totalSize = (versions: readonly Version[]): number =>
  versions.reduce((sum, version) => sum + sizeOfVersion(version), 0);

/** @throws ApiError TooManyRequests if a list must be built in full, and the server has no memory left for that. */
export function renderList(rendering: Rendering, list: Listed, context: RequestContext): Body | Promise<Body> {
  return rendering.format === protobuf ? protobufList(rendering, list, context) : jsonList(rendering, list);
}

function listType({ kind, shape }: Rendering) {
  if (shape === 'metadata') return { kind: 'PartialObjectMetadataList', apiVersion: 'meta.k8s.io/v1' };
  return { kind: kind.listKind, apiVersion: kind.apiVersion };
}

/** A protobuf list starts with its length, so all of it is encoded before its first byte is sent. */
async function protobufList(
  rendering: Rendering,
  { versions, metadata }: Listed,
  context: RequestContext,
): Promise<Body> {
  const type = listType(rendering);
  const { kind, encodings } = rendering;
  const encode = protobufItemEncoder(type);
  const form = `${type.kind} ${kind.apiVersion}`;
  const items: Buffer[] = [];
  function* encodeItems(): Generator<void, void> {
    for (const group of groupsOf(versions, sizeOfVersion)) {
      if (items.length > 0) yield;
      items.push(encodings.join(group, form, (version) => encode(bytesIn(kind, version))));
    }
  }
  // The size of the JSON stands in for that of the protobuf until the listener counts the finished response.
  const estimate = totalSize(versions);
  context.hold?.(estimate);
  await runInSteps(encodeItems(), context.signal);
  context.hold?.(-estimate);
  return frameProtobufItems({ ...type, metadata }, items);
}

const comma = Buffer.from(',');
const listEnd = Buffer.from(']}\n');

function jsonList(rendering: Rendering, { versions, metadata }: Listed): Body {
  const { kind, shape } = rendering;
  const empty =
    shape === 'table' ? table(rendering, [], metadata, true) : { ...listType(rendering), metadata, items: [] };
  // The items or rows are the last field.
  const start = Buffer.from(stringifyExactJson(empty).slice(0, -']}'.length));
  function* parts(): Generator<Buffer, void> {
    let [before, left] = [start, versions.length];
    for (const group of groupsOf(versions, sizeOfVersion)) {
      left -= group.length;
      yield Buffer.concat([before, ...jsonItems(rendering, group), ...(left === 0 ? [listEnd] : [])]);
      before = comma;
    }
  }
  const bytes = totalSize(versions);
  if (versions.length === 0) return [start, listEnd];
  if (bytes < stepBytes) return [...parts()];
  const isAsStored =
    shape === 'object' && hasTypedItems(kind) && versions.every(({ apiVersion }) => apiVersion === kind.apiVersion);
  return { parts, size: isAsStored ? start.length + bytes + versions.length - 1 + listEnd.length : undefined };
}

/** Returns the JSON of the items or rows, with commas between them. Objects that need no conversion are not parsed. */
function jsonItems(rendering: Rendering, versions: readonly Version[]): readonly Buffer[] {
  const { kind, shape } = rendering;
  if (shape === 'object' && !hasTypedItems(kind)) return untypedItems(kind, versions);
  if (shape === 'object') return versions.flatMap((version) => [comma, bytesIn(kind, version)]).slice(1);
  const objects = versions.map((version) => objectIn(kind, version));
  const items = shape === 'table' ? table(rendering, objects, {}, false).rows : objects.map(metadataOnly);
  return [Buffer.from(stringifyExactJson(items)).subarray(1, -1)];
}

/** Returns true for a custom resource. The list items of a built-in kind have no `apiVersion` and `kind`. */
function hasTypedItems({ conversion }: Kind): boolean {
  return conversion !== undefined;
}

const firstItemStart = Buffer.from('{');
const laterItemStart = Buffer.from(',{');

/** Cuts `apiVersion` and `kind` off each object's JSON. Only an object in another API version is parsed. */
function untypedItems(kind: Kind, versions: readonly Version[]): readonly Buffer[] {
  const type = { apiVersion: kind.apiVersion, kind: kind.kind };
  const head = Buffer.from(`${stringifyExactJson(type).slice(0, -1)},`);
  return versions.flatMap((version, index) => {
    const { bytes } = version;
    const typed = head.equals(bytes.subarray(0, head.length))
      ? bytes
      : Buffer.from(objectJson(Object.assign({ ...type }, objectIn(kind, version), type)));
    return [index === 0 ? firstItemStart : laterItemStart, typed.subarray(head.length)];
  });
}
