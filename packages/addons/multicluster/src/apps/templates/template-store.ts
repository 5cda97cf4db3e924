/**
 * This file implements the verbs of the shadow API, which stores each submitted object as a template in a Manifest.
 * Each caller is authorized for one resource and namespace, and never sees templates outside them.
 */
import {
  type DeleteOptions,
  type Kind,
  type KubeObject,
  type Target,
  type WriteRequest,
  builtinKinds,
  conflict,
  deletedStatus,
  matchesFields,
  matchesLabels,
  namespaces,
  notFound,
  objectWrite,
  parseFieldSelector,
  parseLabelSelector,
  requestEntityTooLarge,
  groupResourceOf,
  storedIfUnchanged,
} from '@flotilla/api';
import {
  type ApiClient,
  type ListOptions,
  type WatchEvent,
  type WatchOptions,
  isAlreadyExists,
  isConflict,
  unlessNotFound,
} from '@flotilla/api-client';
import { type Clock, createTtlCache, systemRandomness } from '@flotilla/base';
import { formatGroupKind } from '../kinds/feed.ts';
import { type Manifest, manifests, reservedNamespace } from '../kinds/objects.ts';
import { configLabel, manifestName, buildManifest, storedBytes, templateIn } from './manifest.ts';
import { asTemplate } from './shadow-kinds.ts';

const maxAttempts = 5;
/**
 * The maximum total size of one namespace's templates, in MiB. A limit is needed because no ResourceQuota covers
 * templates, and the hub keeps all of them in memory.
 */
const namespaceMaxMiB = 32;

/**
 * Returns the owner reference that deletes a template together with its namespace, if the parent has that namespace.
 * The next tenant of that name could otherwise read the template.
 */
async function findOwner(client: ApiClient, name: string | undefined) {
  const namespace = name ? await unlessNotFound(client.resource(namespaces).get({ name })) : undefined;
  const uid = namespace?.metadata.uid;
  return name && uid ? { apiVersion: 'v1', kind: 'Namespace', name, uid } : undefined;
}

/**
 * Returns a function that adds `bytes` to the namespace's template usage, or throws if that would exceed the limit. The
 * usage is approximate: deletions, and writes through other servers, are noticed a few seconds late.
 */
function createUsageLimit(client: ApiClient, clock: Clock) {
  const usages = createTtlCache<{ bytes: number }>({ clock, capacity: 1000, ttlMs: () => 5000 });
  return async (target: Target, bytes: number): Promise<void> => {
    if (bytes <= 0 || target.namespace === '') return;
    const usage = await usages.get(target.namespace, async () => {
      const { items } = await client.resource(manifests).list({
        namespace: reservedNamespace,
        labelSelector: `${configLabel('namespace')}=${target.namespace}`,
      });
      return { bytes: items.reduce((sum, { template }) => sum + storedBytes(template), 0) };
    });
    if (usage.bytes + bytes > namespaceMaxMiB * 2 ** 20)
      throw requestEntityTooLarge(`the templates of a namespace may have ${namespaceMaxMiB} MiB`);
    usage.bytes += bytes;
  };
}

export type TemplateStore = ReturnType<typeof createTemplateStore>;

export function createTemplateStore(client: ApiClient, clock: Clock) {
  const stored = client.resource(manifests);
  const find = async (target: Target): Promise<Manifest | undefined> => {
    const manifest = await unlessNotFound(stored.get(manifestName(target.kind.plural, target)));
    if (manifest && !belongsTo(target, manifest))
      throw conflict(groupResourceOf(target), target.name, 'its Manifest holds another template');
    return manifest;
  };
  const get = async (target: Target): Promise<KubeObject> => {
    const manifest = await find(target);
    if (!manifest) throw notFound(groupResourceOf(target), target.name);
    return templateIn(manifest);
  };

  const charge = createUsageLimit(client, clock);

  const write = async (
    request: WriteRequest,
    options: { readonly dryRun: boolean },
    attempt = 1,
  ): Promise<KubeObject> => {
    const { target, operation } = request;
    const manifest = operation === 'create' ? undefined : await find(target);
    // If the request body does not mention the requested kind's API version, the write uses the API version of the
    // stored template.
    const kind =
      (manifest && !request.body.includes(`"${target.kind.apiVersion}"`) && versionOf(manifest, target.kind)) ||
      target.kind;
    const change = objectWrite(
      { ...request, target: { ...target, kind: asTemplate(kind) } },
      { clock, randomness: systemRandomness },
    );
    const old = manifest && (builtinKinds.byType(manifest.template) ?? kind).toStored(templateIn(manifest));
    const { object } = change.settle(old, change.propose(old));
    const owner = manifest?.metadata.ownerReferences?.length
      ? undefined
      : await findOwner(client, object.metadata.namespace);
    if (old && !owner && storedIfUnchanged(object, old) === old) return change.view(old);
    const built = buildManifest(kind.plural, kind.fromStored(object));
    const next = owner ? { ...built, metadata: { ...built.metadata, ownerReferences: [owner] } } : built;
    await charge(target, storedBytes(next.template) - (manifest ? storedBytes(manifest.template) : 0));
    try {
      const written = await (manifest
        ? stored.update({ ...next, metadata: { ...manifest.metadata, ...next.metadata } }, options)
        : stored.create(next, options));
      return change.view(kind.toStored(templateIn(written)));
    } catch (error) {
      const isRace = operation !== 'create' && (isConflict(error) || isAlreadyExists(error));
      if (isRace && attempt < maxAttempts) return write(request, options, attempt + 1);
      throw error;
    }
  };

  return {
    get,
    write,
    async delete(target: Target, { preconditions }: DeleteOptions, options: { readonly dryRun: boolean }) {
      const { uid = '' } = (await get(target)).metadata;
      await stored.delete(
        manifestName(target.kind.plural, target),
        { preconditions: { uid, ...preconditions } },
        options,
      );
      return deletedStatus(groupResourceOf(target), target.name, uid);
    },
    async list(target: Target, options: ListOptions) {
      const { isNamed, isLabeled } = filtersOf(target, options);
      const { items, resourceVersion } = await stored.list({ ...options, ...scopeOf(target) });
      const { apiVersion, listKind: kind } = target.kind;
      return {
        apiVersion,
        kind,
        metadata: { resourceVersion },
        items: items.filter(isNamed).filter(isLabeled).map(templateIn),
      };
    },
    /** A modified template that doesn't match the label selector is sent as DELETED, as it may have matched before. */
    async *watch(target: Target, options: WatchOptions): AsyncIterable<WatchEvent> {
      const { isNamed, isLabeled } = filtersOf(target, options);
      for await (const { type, object } of stored.watch({ ...options, ...scopeOf(target) })) {
        if (type === 'BOOKMARK' || !isNamed(object)) continue;
        if (isLabeled(object)) yield { type, object: templateIn(object) };
        else if (type === 'MODIFIED') yield { type: 'DELETED', object: templateIn(object) };
      }
    },
  };
}

function versionOf({ template }: Manifest, { resource }: Kind): Kind | undefined {
  return resource.versions.find(({ apiVersion }) => apiVersion === template.apiVersion);
}

function belongsTo({ kind, namespace }: Target, { template }: Manifest): boolean {
  return (
    formatGroupKind(template) === formatGroupKind(kind) &&
    (namespace === '' || template.metadata.namespace === namespace)
  );
}

function scopeOf({ kind, namespace }: Target) {
  const labelSelector = `${configLabel('kind')}=${kind.kind}${namespace && `,${configLabel('namespace')}=${namespace}`}`;
  return { namespace: reservedNamespace, labelSelector, fieldSelector: undefined };
}

function filtersOf(target: Target, { labelSelector = '', fieldSelector = '' }: WatchOptions) {
  const [labels, fields] = [parseLabelSelector(labelSelector), parseFieldSelector(fieldSelector, target.kind)];
  return {
    isNamed: (manifest: Manifest) =>
      belongsTo(target, manifest) && matchesFields(fields, target.kind.resource, manifest.template),
    isLabeled: ({ template }: Manifest) => matchesLabels(labels, template.metadata.labels),
  };
}
