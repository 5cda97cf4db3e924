/**
 * Lets several servers apply folders of manifests to one cluster. Each object has an annotation that says which server's file it comes
 * from. A server does not overwrite it with a different and older file, so one that missed an edit undoes nothing when it restarts.
 */
import { createHash } from 'node:crypto';
import { type JsonObject, OperatingError, isRecord } from '@flotilla/base';
import { type KubeConnection, bodyOrThrow } from './connection.ts';
import { findKind, resourcePath } from './discovery.ts';
import type { Manifest } from './manifests.ts';
import { type ApplyOptions, serverSideApply } from './server-side-apply.ts';

/** Its value is `SERVER TIME DIGEST`. */
const sourceAnnotation = 'flotilla.dev/manifest-source';

/** A file that seems to come from further in the future was written under a wrong clock, and must not block all later edits. */
const maxClockSkewMs = 60_000;

interface ManifestSource {
  readonly server: string;
  /** Modification time of the file. */
  readonly modifiedMs: number;
  /** Identifies the content of the one object. */
  readonly digest: string;
}

/** Returns the source that the object should have. If its digest is not that of `own`, this server's file is outdated. */
function chooseSource(own: ManifestSource, present: ManifestSource | undefined, nowMs: number): ManifestSource {
  if (!present || present.modifiedMs > nowMs + maxClockSkewMs) return own;
  // A server may go back to an older version of its own file.
  if (present.server === own.server) return own;
  return own.modifiedMs > present.modifiedMs ? own : present;
}

interface SharedApplyOptions extends ApplyOptions, Omit<ManifestSource, 'digest'> {
  readonly nowMs: number;
}

/** @throws OperatingError `MANIFEST_OUTDATED`; `Conflict` if the object changes meanwhile; the server's other errors */
export async function applyUnlessOutdated(
  connection: KubeConnection,
  manifest: Manifest,
  options: SharedApplyOptions,
): Promise<void> {
  const { apiVersion, kind, name, namespace = options.namespace, object } = manifest;
  const path = resourcePath(findKind(options.resources, apiVersion, kind), { name, namespace });
  const answer = await connection.send({ method: 'GET', path });
  const present = fieldsAt(answer.status === 404 ? {} : bodyOrThrow(answer), 'metadata');
  const digest = createHash('sha256').update(JSON.stringify(object)).digest('hex').slice(0, 16);
  const own = { server: options.server, modifiedMs: Math.floor(options.modifiedMs), digest };
  const source = chooseSource(own, parseSource(fieldsAt(present, 'annotations')[sourceAnnotation]), options.nowMs);
  if (source.digest !== digest) {
    const remedy = 'copy that file to this server, or touch this one to apply it';
    throw new OperatingError('MANIFEST_OUTDATED', `server ${source.server} has applied a newer file: ${remedy}`);
  }
  const metadata = fieldsAt(object, 'metadata');
  const annotations = { ...fieldsAt(metadata, 'annotations'), [sourceAnnotation]: formatSource(source) };
  const marked = { ...object, metadata: { ...metadata, annotations, resourceVersion: present['resourceVersion'] } };
  await serverSideApply(connection, { ...manifest, object: marked }, options);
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
