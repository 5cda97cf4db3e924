/** Objects, lists and watch events as bytes, in the shape and the encoding that were negotiated. */
import {
  type IncludeObject,
  type Kind,
  type KubeObject,
  type ListMeta,
  servedColumns,
  buildTable,
} from '@flotilla/api';
import type { WatchItem } from '../cache/cache-event.ts';
import { sizeOfVersion } from '../cache/packed-version.ts';
import { sharedFrame } from '../cache/shared-frames.ts';
import { type Version, parseVersion } from '../cache/version.ts';
import type { WatchOutput } from '../cache/watcher.ts';
import type { ListResult } from '../registry/list.ts';
import type { Body } from './exchange.ts';
import { type Typed, json } from './format.ts';
import type { Negotiated } from './negotiate.ts';

export interface Rendering extends Negotiated {
  readonly kind: Kind;
  /** Empty for the objects themselves. */
  readonly subresource: string;
  readonly includeObject: IncludeObject;
  /** Tells the time for the ages in tables: a watch may last for hours. */
  readonly nowMs: () => number;
}

/** An object of the rendering's kind. @param bytes its JSON, where it is at hand. */
export function renderObject(rendering: Rendering, objectOf: () => KubeObject, bytes?: Buffer): Body {
  if (bytes && rendering.shape === 'object' && rendering.format === json) return [bytes, newline];
  const object = objectOf();
  const { resourceVersion } = object.metadata;
  return rendering.format.encode(shaped(rendering, object, { resourceVersion }, true));
}

/** A list of objects as JSON takes their bytes as the cache holds them. */
export function renderList(rendering: Rendering, list: ListResult): Body {
  const { kind, shape, format } = rendering;
  const metadata = listMeta(list);
  if (shape !== 'object' || format !== json) {
    return renderObjects(
      rendering,
      list.versions.map((version) => objectIn(kind, version)),
      metadata,
    );
  }
  const type = { kind: kind.listKind, apiVersion: kind.apiVersion };
  const head = JSON.stringify({ ...type, metadata });
  const start = Buffer.from(`${head.slice(0, -1)},"items":[`);
  const { versions } = list;
  const sizeIn = (version: Version): number =>
    version.apiVersion === kind.apiVersion ? sizeOfVersion(version) : bytesIn(kind, version).length;
  const commas = Math.max(0, versions.length - 1);
  return {
    size: versions.reduce((sum, version) => sum + sizeIn(version), start.length + commas + listEnd.length),
    *parts() {
      yield start;
      for (const [index, version] of versions.entries()) {
        if (index > 0) yield comma;
        yield bytesIn(kind, version);
      }
      yield listEnd;
    },
  };
}

/** A list of objects of the rendering's kind. */
export function renderObjects(rendering: Rendering, objects: readonly KubeObject[], metadata: ListMeta): Body {
  const { kind, shape, format } = rendering;
  if (shape === 'table') return format.encode(table(rendering, objects, metadata, true));
  const list =
    shape === 'metadata'
      ? { kind: 'PartialObjectMetadataList', apiVersion: 'meta.k8s.io/v1', metadata, items: objects.map(metadataOnly) }
      : { kind: kind.listKind, apiVersion: kind.apiVersion, metadata, items: objects };
  return format.encode(list);
}

function listMeta({ revision, continue: token, remainingItemCount }: ListResult): ListMeta {
  return {
    resourceVersion: String(revision),
    ...(token !== '' && { continue: token }),
    ...(remainingItemCount !== undefined && { remainingItemCount }),
  };
}

const comma = Buffer.from(',');
const listEnd = Buffer.from(']}\n');
const newline = Buffer.from('\n');

/** The cache holds objects as they are stored; other versions are made when they are asked for. */
export function objectIn(kind: Kind, version: Version): KubeObject {
  return kind.fromStored(parseVersion(version));
}

export function bytesIn(kind: Kind, version: Version): Buffer {
  return version.apiVersion === kind.apiVersion ? version.bytes : Buffer.from(JSON.stringify(objectIn(kind, version)));
}

const headOf = (type: WatchItem['type']): Buffer => Buffer.from(`{"type":"${type}","object":`);
const heads = { ADDED: headOf('ADDED'), MODIFIED: headOf('MODIFIED'), DELETED: headOf('DELETED') };
const eventEnd = Buffer.from('}\n');

/** A change that a watch reports, in pieces. Only the first table of a stream names its columns. */
export function renderWatchOutput(rendering: Rendering, output: WatchOutput, isFirst: boolean): readonly Buffer[] {
  const { kind, shape, format } = rendering;
  if (output.type === 'BOOKMARK') return [format.frame(output.type, bookmarkObject(rendering, output, isFirst))];
  const { type, version } = output;
  const isAsStored = shape === 'object' && format === json && version.apiVersion === kind.apiVersion;
  if (isAsStored) return [heads[type], version.bytes, eventEnd];
  const resourceVersion = String(version.revision);
  const frame = (): Buffer =>
    format.frame(type, shaped(rendering, objectIn(kind, version), { resourceVersion }, isFirst));
  // A table depends on its stream: on what its rows include, and on whether it is the first.
  if (shape === 'table') return [frame()];
  return [sharedFrame(version, `${type} ${shape} ${kind.apiVersion} ${format.contentType}`, frame)];
}

/** Has nothing but a resourceVersion. */
export function bookmarkObject(
  rendering: Omit<Rendering, 'format'>,
  { revision, initialEventsEnd }: Extract<WatchOutput, { type: 'BOOKMARK' }>,
  isFirst: boolean,
): Typed {
  const { kind, shape } = rendering;
  const resourceVersion = String(revision);
  if (shape === 'table') return table(rendering, [], { resourceVersion }, isFirst);
  const metadata = {
    resourceVersion,
    creationTimestamp: null,
    ...(initialEventsEnd && { annotations: { 'k8s.io/initial-events-end': 'true' } }),
  };
  const type = shape === 'metadata' ? { kind: 'PartialObjectMetadata', apiVersion: 'meta.k8s.io/v1' } : kind;
  const object = { kind: type.kind, apiVersion: type.apiVersion, metadata };
  return object;
}

function shaped(rendering: Rendering, object: KubeObject, metadata: ListMeta, withDefinitions: boolean): Typed {
  switch (rendering.shape) {
    case 'object':
      return object;
    case 'metadata':
      return metadataOnly(object);
    case 'table':
      return table(rendering, [object], metadata, withDefinitions);
  }
}

function metadataOnly({ metadata }: KubeObject): KubeObject {
  return { kind: 'PartialObjectMetadata', apiVersion: 'meta.k8s.io/v1', metadata };
}

function table(
  { kind, subresource, includeObject, nowMs }: Omit<Rendering, 'format' | 'shape'>,
  objects: readonly KubeObject[],
  metadata: ListMeta,
  withDefinitions: boolean,
): Typed {
  const columns = servedColumns(kind, subresource);
  return buildTable({ columns }, objects, { metadata, includeObject, nowMs: nowMs(), withDefinitions });
}
