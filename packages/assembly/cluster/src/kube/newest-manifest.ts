/**
 * Lets several servers apply their manifest folders to the same cluster. An annotation on each object records which
 * server's file it came from. A server never overwrites an object with different content from an older file, so a
 * server that missed an edit does not revert it on restart.
 */
import { createHash } from 'node:crypto';
import type { Annotation } from '@flotilla/api';
import { type JsonObject, OperatingError, isRecord, stringifyExactJson } from '@flotilla/base';
import type { ApiClient } from '@flotilla/api-client';
import type { Manifest } from './manifests.ts';
import { type ApplyOptions, readStored, serverSideApply } from './server-side-apply.ts';

/** The annotation that records which file an object was applied from. Its value has the form `SERVER TIME DIGEST`. */
const sourceAnnotation = 'flotilla.dev/manifest-source' satisfies Annotation<{
  on: 'any';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;

/**
 * An applied object records the modification time of its manifest file. That time may be at most this far in the
 * future. A later time is ignored as the result of a wrong clock, because it would block all later edits.
 */
const maxClockSkewMs = 60_000;

interface ManifestSource {
  readonly server: string;
  /** Modification time of the file. */
  readonly modifiedMs: number;
  /** A hash of the object's content. Other objects in the same file do not affect it. */
  readonly digest: string;
}

/**
 * Chooses between this server's file (`own`) and the source recorded on the object (`present`). If the result's digest
 * differs from that of `own`, this server's file is outdated.
 */
function chooseSource(own: ManifestSource, present: ManifestSource | undefined, nowMs: number): ManifestSource {
  if (!present || present.modifiedMs > nowMs + maxClockSkewMs) return own;
  // A server always wins over its own earlier record, so that a user can restore an older version of a file.
  if (present.server === own.server) return own;
  return own.modifiedMs > present.modifiedMs ? own : present;
}

interface SharedApplyOptions extends ApplyOptions, Omit<ManifestSource, 'digest'> {
  readonly nowMs: number;
}

/**
 * Applies a manifest unless another server has applied a newer, different version of the object. Errors from the API
 * server are rethrown.
 * @throws OperatingError `MANIFEST_OUTDATED` if a newer version was applied
 * @throws ApiError `Conflict` if the object changes concurrently
 */
export async function applyUnlessOutdated(
  client: ApiClient,
  manifest: Manifest,
  options: SharedApplyOptions,
): Promise<void> {
  const { object } = manifest;
  const present = fieldsAt(await readStored(client, manifest, options), 'metadata');
  const digest = createHash('sha256').update(stringifyExactJson(object)).digest('hex').slice(0, 16);
  const own = { server: options.server, modifiedMs: Math.floor(options.modifiedMs), digest };
  const source = chooseSource(own, parseSource(fieldsAt(present, 'annotations')[sourceAnnotation]), options.nowMs);
  if (source.digest !== digest) {
    const remedy = 'copy that file to this server, or touch this one to apply it';
    throw new OperatingError('MANIFEST_OUTDATED', `server ${source.server} has applied a newer file: ${remedy}`);
  }
  const metadata = fieldsAt(object, 'metadata');
  const annotations = { ...fieldsAt(metadata, 'annotations'), [sourceAnnotation]: formatSource(source) };
  const marked = { ...object, metadata: { ...metadata, annotations, resourceVersion: present['resourceVersion'] } };
  await serverSideApply(client, { ...manifest, object: marked }, options);
}

function fieldsAt(parent: unknown, key: string): JsonObject {
  const value = isRecord(parent) ? parent[key] : undefined;
  return isRecord(value) ? value : {};
}

function formatSource({ server, modifiedMs, digest }: ManifestSource): string {
  return `${server} ${new Date(modifiedMs).toISOString()} ${digest}`;
}

function parseSource(text: unknown): ManifestSource | undefined {
  const [, server, time = '', digest] = /^([a-z0-9.-]{1,63}) (\S+) ([0-9a-f]+)$/.exec(String(text)) ?? [];
  const modifiedMs = Date.parse(time);
  return server === undefined || digest === undefined || Number.isNaN(modifiedMs)
    ? undefined
    : { server, modifiedMs, digest };
}
