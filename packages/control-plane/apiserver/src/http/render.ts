/** Encodes objects and watch events in the negotiated shape and format. */
import { stringifyExactJson } from '@flotilla/base';
import {
  type IncludeObject,
  type Kind,
  type KubeObject,
  type ListMeta,
  type Table,
  servedColumns,
  buildTable,
  encodeProtobuf,
  encodeWatchFrame,
} from '@flotilla/api';
import type { WatchItem } from '../cache/cache-event.ts';
import type { RecentEncodings } from '../cache/recent-encodings.ts';
import { sharedFrame } from '../cache/shared-frames.ts';
import { type Version, parseVersion } from '../cache/version.ts';
import { type WatchOutput, isFullBatch } from '../cache/watcher.ts';
import type { Body } from './exchange.ts';
import { type Typed, json, protobuf } from './format.ts';
import type { Negotiated } from './negotiate.ts';

export interface Rendering extends Negotiated {
  readonly kind: Kind;
  /** The requested subresource. Empty for the main resource. */
  readonly subresource: string;
  readonly includeObject: IncludeObject;
  /** Returns the current time, for the ages in tables. It is a function because a watch may last for hours. */
  readonly nowMs: () => number;
  readonly encodings: RecentEncodings;
}

/**
 * Encodes a single object as a response body.
 * @param bytes the object's JSON, if it is already available. It then needs no parsing, except for a table.
 */
export function renderObject(rendering: Rendering, objectOf: () => KubeObject, bytes?: Buffer): Body {
  if (bytes && rendering.shape === 'object' && rendering.format === json) return [bytes, newline];
  if (bytes && rendering.format === protobuf) return encodeProtobuf(itemType(rendering), bytes);
  const object = objectOf();
  const { resourceVersion } = object.metadata;
  return rendering.format.encode(shaped(rendering, object, { resourceVersion }, true));
}

const metadataType = { kind: 'PartialObjectMetadata', apiVersion: 'meta.k8s.io/v1' };

/** Returns the type in which one object is sent. The protobuf encoder skips what that type lacks. */
function itemType({ kind, shape }: Pick<Rendering, 'kind' | 'shape'>): typeof metadataType {
  return shape === 'object' ? kind : metadataType;
}

const newline = Buffer.from('\n');

/** Parses a cached object and converts it from the storage version to the API version of `kind`. */
export function objectIn(kind: Kind, version: Version): KubeObject {
  return kind.fromStored(parseVersion(version));
}

export function bytesIn(kind: Kind, version: Version): Buffer {
  return version.apiVersion === kind.apiVersion
    ? version.bytes
    : Buffer.from(stringifyExactJson(objectIn(kind, version)));
}

const headOf = (type: WatchItem['type']): Buffer => Buffer.from(`{"type":"${type}","object":`);
const heads = { ADDED: headOf('ADDED'), MODIFIED: headOf('MODIFIED'), DELETED: headOf('DELETED') };
const eventEnd = Buffer.from('}\n');

/**
 * Encodes some watch events as a list of buffers. For tables, only the first event of a stream includes the column
 * definitions.
 */
export function renderWatchBatch(
  rendering: Rendering,
  outputs: readonly WatchOutput[],
  isFirst: boolean,
): readonly Buffer[] {
  // A full batch is a part of the initial events or of a backlog, which other watchers reach in other iterations.
  const share: typeof sharedFrame =
    rendering.format === protobuf && isFullBatch(outputs)
      ? (version, form, encode) => rendering.encodings.join([version], form, () => sharedFrame(version, form, encode))
      : sharedFrame;
  return outputs.flatMap((output, index) => renderWatchOutput(rendering, output, isFirst && index === 0, share));
}

function renderWatchOutput(
  rendering: Rendering,
  output: WatchOutput,
  isFirst: boolean,
  share: typeof sharedFrame,
): readonly Buffer[] {
  const { kind, shape, format } = rendering;
  if (output.type === 'BOOKMARK') return [format.frame(output.type, bookmarkObject(rendering, output, isFirst))];
  const { type, version } = output;
  const isAsStored = shape === 'object' && format !== protobuf && version.apiVersion === kind.apiVersion;
  if (isAsStored) return [heads[type], version.bytes, eventEnd];
  const resourceVersion = String(version.revision);
  const frame = (): Buffer =>
    format === protobuf
      ? encodeWatchFrame(type, itemType(rendering), bytesIn(kind, version))
      : format.frame(type, shaped(rendering, objectIn(kind, version), { resourceVersion }, isFirst));
  // A Table frame cannot be shared between watchers, because it depends on the watch's `includeObject` option and on
  // whether it is the first event.
  if (shape === 'table') return [frame()];
  return [share(version, `${type} ${shape} ${kind.apiVersion} ${format.contentType}`, frame)];
}

/**
 * Builds the object of a BOOKMARK event. It contains only a resourceVersion, and an annotation if it ends the initial
 * events.
 */
export function bookmarkObject(
  rendering: Omit<Rendering, 'format' | 'encodings'>,
  { revision, initialEventsEnd }: Extract<WatchOutput, { type: 'BOOKMARK' }>,
  isFirst: boolean,
): Typed {
  const { kind, shape } = rendering;
  const resourceVersion = String(revision);
  const metadata = {
    resourceVersion,
    creationTimestamp: null,
    ...(initialEventsEnd && { annotations: { 'k8s.io/initial-events-end': 'true' } }),
  };
  const type = itemType(rendering);
  const object = { kind: type.kind, apiVersion: type.apiVersion, metadata };
  if (shape !== 'table') return object;
  // A Table has no annotations, so a row without values carries the annotation, whatever `includeObject` says.
  const cells = servedColumns(kind, rendering.subresource).map(() => null);
  const rows = initialEventsEnd ? [{ cells, object }] : [];
  const bookmark: Table = { ...table(rendering, [], { resourceVersion }, isFirst), rows };
  return bookmark;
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

export function metadataOnly({ metadata }: KubeObject): KubeObject {
  return { ...metadataType, metadata };
}

export function table(
  { kind, subresource, includeObject, nowMs }: Omit<Rendering, 'format' | 'shape' | 'encodings'>,
  objects: readonly KubeObject[],
  metadata: ListMeta,
  withDefinitions: boolean,
): Table {
  const columns = servedColumns(kind, subresource);
  return buildTable({ columns }, objects, { metadata, includeObject, nowMs: nowMs(), withDefinitions });
}
