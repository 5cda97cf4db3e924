/** Builds and serves static documents, such as discovery and OpenAPI, with an ETag so that clients can cache them. */
import { createHash } from 'node:crypto';
import process from 'node:process';
import { gitVersion, kubernetesVersion } from '@flotilla/api';
import { type Answer, type Exchange, jsonType } from '../http/exchange.ts';

export interface Document {
  readonly body: Buffer | string;
  readonly etag: string;
}

export function createDocument(body: Buffer | string): Document {
  return { body, etag: `"${createHash('sha256').update(body).digest('hex').toUpperCase()}"` };
}

export function jsonDocument(value: unknown): Document {
  return createDocument(JSON.stringify(value));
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
