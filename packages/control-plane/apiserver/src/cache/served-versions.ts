/**
 * Converts cached custom resources to the API version of a request. This happens here because it may need a conversion
 * webhook, which is called for many objects at a time, and once for all lists and watchers. Objects of built-in kinds are instead
 * converted when they are encoded.
 */
import type { Kind, KubeObject } from '@flotilla/api';
import { groupsOf, nextStep } from '../request/scheduler.ts';
import { CacheEvent, type Selects } from './cache-event.ts';
import { sizeOfVersion } from './packed-version.ts';
import { type Version, parseVersion, translatedVersion } from './version.ts';
import type { WatchOutput } from './watcher.ts';

const translated = new WeakMap<Version, Map<string, Version>>();

export async function servedVersions(
  kind: Kind,
  versions: readonly Version[],
  signal?: AbortSignal,
): Promise<readonly Version[]> {
  const { conversion, apiVersion } = kind;
  if (!conversion || versions.every((version) => version.apiVersion === apiVersion)) return versions;
  const known = (version: Version): Version | undefined =>
    version.apiVersion === apiVersion ? version : translated.get(version)?.get(apiVersion);
  let isFirst = true;
  for (const group of groupsOf(versions, sizeOfVersion)) {
    if (!isFirst) await nextStep();
    isFirst = false;
    signal?.throwIfAborted();
    const missing = group.filter((version) => !known(version));
    const objects = missing.length === 0 ? [] : await conversion.served(missing.map(parseVersion), kind);
    for (const [index, version] of missing.entries()) {
      const object = objects[index];
      if (!object) continue;
      const forms = translated.get(version) ?? new Map<string, Version>();
      translated.set(version, forms.set(apiVersion, translatedVersion(kind.resource, version, object)));
    }
  }
  return versions.map((version) => known(version) ?? version);
}

/** Converts watch events to the version of `kind`. */
export async function* servedOutputs(
  kind: Kind,
  batches: AsyncIterable<readonly WatchOutput[]>,
): AsyncGenerator<readonly WatchOutput[], void> {
  const isServed = (output: WatchOutput): boolean =>
    output.type === 'BOOKMARK' || output.version.apiVersion === kind.apiVersion;
  for await (const outputs of batches) yield outputs.every(isServed) ? outputs : convertedOutputs(kind, outputs);
}

async function convertedOutputs(kind: Kind, outputs: readonly WatchOutput[]): Promise<readonly WatchOutput[]> {
  const versions = await servedVersions(
    kind,
    outputs.flatMap((output) => (output.type === 'BOOKMARK' ? [] : [output.version])),
  );
  const next = versions[Symbol.iterator]();
  return outputs.map((output) => {
    if (output.type === 'BOOKMARK') return output;
    return { ...output, version: next.next().value ?? output.version };
  });
}

/**
 * Converts watch events to the API version of `kind`, and then filters them with a selector on fields of that version.
 */
export async function* selectedOutputs(
  kind: Kind,
  batches: AsyncIterable<readonly WatchOutput[]>,
  selects: Selects,
): AsyncGenerator<readonly WatchOutput[], void> {
  for await (const outputs of batches) {
    const stored = outputs.flatMap((output) =>
      output.type === 'BOOKMARK' ? [] : [output.previous ?? [], output.version].flat(),
    );
    const versions = await servedVersions(kind, stored);
    const served = new Map(stored.map((version, index) => [version, versions[index]]));
    const selected = outputs.flatMap((output): WatchOutput | readonly [] => {
      if (output.type === 'BOOKMARK') return output;
      const [previous, version] = [output.previous && served.get(output.previous), served.get(output.version)];
      const [before, after] = output.type === 'DELETED' ? [version, undefined] : [previous, version];
      return new CacheEvent(output.version.revision, before, after).seenBy(selects) ?? [];
    });
    if (selected.length > 0) yield selected;
  }
}

/** Converts a stored object to the version of `kind`. */
export async function servedObject(kind: Kind, object: KubeObject): Promise<KubeObject> {
  if (!kind.conversion || object.apiVersion === kind.apiVersion) return object;
  return (await kind.conversion.served([object], kind))[0] ?? object;
}

/**
 * Returns a custom resource that was just written, as a later read would return it. This matters because a field that
 * the write cleared may get a default on read.
 */
export async function rereadAsServed(kind: Kind, stored: KubeObject): Promise<KubeObject> {
  return servedObject(kind, kind.conversion?.read(stored) ?? stored);
}

/**
 * Runs the synchronous function `compute`, which may need version conversions of a custom resource. The result may be a
 * promise, because a conversion may call a webhook.
 */
export function withConversions<T>({ conversion }: Kind, compute: () => T): T | Promise<T> {
  return conversion ? conversion.during(compute) : compute();
}
