/** The ways in which a client can read a collection: protocols, media types, forms and selectors. */
import type { Readable } from 'node:stream';
import { flotilla } from '@flotilla/wire';
import type { Dice } from '../dice.ts';
import type { Side } from '../target.ts';
import type { Call, Protocol } from './client.ts';
import { type Collection, nameAt, nodeAt, pathOf, pods, shardAt } from './collections.ts';

export interface Reading {
  readonly collection: Collection;
  readonly apiVersion: string;
  readonly protocol: Protocol;
  /** Kubernetes has no gRPC, and is read in JSON instead. */
  readonly format: 'json' | 'yaml' | 'vnd.kubernetes.protobuf' | 'gRPC';
  readonly form: 'objects' | 'Table' | 'PartialObjectMetadata';
  readonly includeObject: 'None' | 'Metadata' | 'Object';
  readonly isGzip: boolean;
  readonly omitsManagedFields: boolean;
}

/** Query parameters, by their names in the REST API. */
export type Query = Readonly<Record<string, string | number | boolean>>;

export function pickReading(dice: Dice, collection: Collection, verb: 'list' | 'watch' | 'delete'): Reading {
  const form = dice.pick(['objects', 'objects', 'Table', 'PartialObjectMetadata']);
  const hasProtobuf = form === 'PartialObjectMetadata' || (form === 'objects' && !collection.conversion);
  const format = dice.pick<Reading['format']>([
    'json',
    // Kubernetes can't stream YAML.
    ...(verb === 'watch' ? [] : (['yaml'] as const)),
    ...(hasProtobuf ? (['vnd.kubernetes.protobuf', 'vnd.kubernetes.protobuf'] as const) : []),
    ...(form === 'objects' && verb !== 'delete' ? (['gRPC'] as const) : []),
  ]);
  return {
    collection,
    form,
    format,
    apiVersion: dice.pick(collection.apiVersions),
    protocol: format === 'gRPC' ? 'HTTP/2' : dice.pick(['HTTP/1.1', 'HTTP/2']),
    includeObject: dice.pick(['None', 'Metadata', 'Object']),
    isGzip: verb !== 'watch' && format !== 'gRPC' && dice.chance(0.3),
    omitsManagedFields: format === 'gRPC' && dice.chance(0.5),
  };
}

export function describeReading(reading: Reading): string {
  const { collection, apiVersion, protocol, format, form, includeObject, isGzip, omitsManagedFields } = reading;
  const shown = form === 'Table' ? `Table with ${includeObject}` : form;
  const words = [`${collection.plural} ${apiVersion} as ${shown} in ${format.split('.').at(-1)}`, protocol];
  return [...words, ...(isGzip ? ['gzip'] : []), ...(omitsManagedFields ? ['without managedFields'] : [])].join(', ');
}

export const describeQuery = (query: Query): string =>
  Object.entries(query)
    .map(([name, value]) => `, ${name}=${String(value).slice(0, 30)}`)
    .join('');

const many = (count: number, word: string): string => Array.from({ length: count }, (_, index) => word + index).join();

export function pickSelectors(dice: Dice, collection: Collection): Query {
  const labelSelector = dice.pick([
    'app=web',
    `shard=${shardAt(3)}`,
    `serial=${nameAt(7)}`,
    `shard in (${shardAt(1)},${shardAt(2)}),app`,
    `shard notin (${many(1000, 'v')})`,
    many(500, '!k'),
    'app!=web',
  ]);
  const fieldSelector = dice.pick([
    `metadata.name=${nameAt(7)}`,
    `metadata.name!=${nameAt(7)}`,
    'metadata.namespace=default',
    ...(collection === pods ? [`spec.nodeName=${nodeAt(3)}`, 'status.phase!=Failed'] : []),
  ]);
  return { ...(dice.chance(0.4) && { labelSelector }), ...(dice.chance(0.2) && { fieldSelector }) };
}

export interface Asking {
  readonly side: Side;
  readonly namespace: string;
  readonly query: Query;
  readonly headers?: Call['headers'];
}

export const isGrpc = ({ format }: Reading, side: Side): boolean => format === 'gRPC' && side === 'flotilla';

/** Builds a list request, or a watch request if the query says so. */
export function readingCall(reading: Reading, asking: Asking): Call {
  const { collection, apiVersion, format, form, includeObject, isGzip } = reading;
  const { side, namespace, query, headers } = asking;
  if (isGrpc(reading, side)) return grpcCall(reading, asking);
  const as = form === 'PartialObjectMetadata' && query['watch'] !== true ? `${form}List` : form;
  const accept = `application/${format === 'gRPC' ? 'json' : format}${form === 'objects' ? '' : `;as=${as};v=v1;g=meta.k8s.io`}`;
  const parameters = Object.entries({ ...query, ...(form === 'Table' && { includeObject }) });
  const search = new URLSearchParams(parameters.map(([name, value]): [string, string] => [name, String(value)]));
  return {
    path: `${pathOf(collection, namespace, apiVersion)}?${search.toString()}`,
    headers: { ...headers, accept, ...(isGzip && { 'accept-encoding': 'gzip' }) },
  };
}

const grpcPrefixBytes = 5;

function grpcCall(
  { collection, apiVersion, omitsManagedFields }: Reading,
  { namespace, query, headers }: Asking,
): Call {
  const [version = '', group = ''] = apiVersion.split('/').reverse();
  const snakeCase = (name: string): string => name.replace(/[A-Z]/gu, (letter) => `_${letter.toLowerCase()}`);
  const fields = {
    ...Object.fromEntries(Object.entries(query).map(([name, value]) => [snakeCase(name), value])),
    ref: { group, version, resource: collection.plural, namespace },
    omit_managed_fields: omitsManagedFields,
  };
  const method = query['watch'] === true ? 'Watch' : 'List';
  const message = flotilla.v1[`${method}Request`].encode(fields).finish();
  const body = Buffer.concat([Buffer.alloc(grpcPrefixBytes), message]);
  body.writeUInt32BE(message.length, 1);
  return {
    method: 'POST',
    path: `/flotilla.v1.Resources/${method}`,
    headers: { ...headers, 'content-type': 'application/grpc', te: 'trailers' },
    body,
  };
}

/**
 * Reads a watch until it has delivered `count` events.
 * @returns the number of events, which is lower if the server has ended the watch
 */
export async function readEvents(reading: Reading, side: Side, body: Readable, count: number): Promise<number> {
  const prefixBytes = isGrpc(reading, side) ? grpcPrefixBytes : reading.format === 'vnd.kubernetes.protobuf' ? 4 : 0;
  let events = 0;
  let rest: Buffer = Buffer.alloc(0);
  if (count === 0) return 0;
  for await (const chunk of body.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    if (prefixBytes === 0) for (let at = chunk.indexOf('\n'); at >= 0; at = chunk.indexOf('\n', at + 1)) events++;
    else rest = Buffer.concat([rest, chunk]);
    while (rest.length >= Math.max(1, prefixBytes)) {
      const end = prefixBytes + rest.readUInt32BE(prefixBytes - 4);
      if (rest.length < end) break;
      events += isGrpc(reading, side)
        ? flotilla.v1.WatchResponse.decode(rest.subarray(prefixBytes, end)).events.length
        : 1;
      rest = rest.subarray(end);
    }
    if (events >= count) break;
  }
  return events;
}
