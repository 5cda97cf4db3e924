/** Builds and serves static documents, such as discovery and OpenAPI, with an ETag so that clients can cache them. */
import { type Hash, createHash } from 'node:crypto';
import process from 'node:process';
import { type Steps, gitVersion, kubernetesVersion } from '@flotilla/api';
import { ByteCollector, isRecord, stringifyExactJson } from '@flotilla/base';
import { type Answer, type Exchange, jsonType } from '../http/exchange.ts';

export interface Document {
  readonly body: Buffer | string;
  readonly etag: string;
}

export function createDocument(body: Buffer | string): Document {
  return { body, etag: etagOf(createHash('sha256').update(body)) };
}

const etagOf = (hash: Hash): string => `"${hash.digest('hex').toUpperCase()}"`;

/** Returns the hash in a document's URL. */
export const contentHash = ({ etag }: Document): string => etag.slice(1, -1);

export function jsonDocument(value: unknown): Document {
  return createDocument(stringifyExactJson(value));
}

/** Joins the pieces of a large document, which may be megabytes in size, and yields after each. */
export function* joinDocument(pieces: Iterable<Uint8Array>): Steps<Document> {
  const [hash, body] = [createHash('sha256'), new ByteCollector()];
  for (const piece of pieces) {
    hash.update(piece);
    body.add(Buffer.from(piece.buffer, piece.byteOffset, piece.length));
    yield;
  }
  return { body: body.take(), etag: etagOf(hash) };
}

/** Returns the same as `jsonDocument`, and serializes each path and each schema in a step. */
export function largeJsonDocument(value: object): Steps<Document> {
  return joinDocument(jsonPieces(value));
}

const splitFields: ReadonlySet<string> = new Set(['paths', 'definitions', 'components', 'schemas']);

function* jsonPieces(value: object, before = ''): Generator<Buffer, void> {
  let separator = `${before}{`;
  for (const [key, inner] of Object.entries(value) as [string, unknown][]) {
    const start = `${separator}${stringifyExactJson(key)}:`;
    if (splitFields.has(key) && isRecord(inner)) yield* jsonPieces(inner, start);
    else yield Buffer.from(start + stringifyExactJson(inner));
    separator = ',';
  }
  yield Buffer.from(separator === ',' ? '}' : `${separator}}`);
}

export function documentAnswer({ body, etag }: Document, { request }: Exchange, contentType = jsonType): Answer {
  const headers = { 'content-type': contentType, etag, vary: 'Accept' };
  if (request.headers['if-none-match'] === etag) return { code: 304, headers, body: '' };
  return { code: 200, headers, body };
}

/** The response of `/version`, with the Kubernetes version that this server reports to clients. */
export const versionInfo = {
  major: String(kubernetesVersion.major),
  minor: String(kubernetesVersion.minor),
  gitVersion,
  gitCommit: '',
  gitTreeState: 'clean',
  buildDate: '1970-01-01T00:00:00Z',
  goVersion: `node ${process.version}`,
  compiler: 'tsc',
  platform: `${process.platform}/${process.arch}`,
} as const;
