/**
 * This file implements `flotilla clusters apply` and `flotilla clusters delete`. Objects of Clusternet's kinds are
 * written to the parent directly, and all other objects are stored as templates through the shadow API.
 */
import { type KubeObject, applyPatchType, parseApiVersion } from '@flotilla/api';
import { type ApiClient, type ResourceType, discoverResources, unlessNotFound } from '@flotilla/api-client';
import { type JsonObject, OperatingError } from '@flotilla/base';
import { appsGroup, derivedName, toFeed, feedText } from '../kinds/feed.ts';
import { manifests } from '../kinds/objects.ts';
import { buildManifest, skipsValidation } from './manifest.ts';
import { isClusternetGroup, shadowVersion } from './shadow-kinds.ts';

export interface ApplyOptions {
  /** The default namespace for namespaced objects that do not specify one. */
  readonly namespace: string;
  /** Called with one line of output for each object. */
  readonly report: (line: string) => void;
}

interface Destination {
  readonly type: ResourceType;
  readonly body: KubeObject;
  readonly title: string;
}

/**
 * Applies objects to the parent cluster with server-side apply, storing them as templates unless they are of
 * Clusternet's kinds.
 * @param objects the objects to apply, each with an apiVersion, a kind and a name
 * @throws OperatingError `MANIFEST_INVALID` if the parent does not know a kind. Nothing has been written in that case.
 * @throws ApiError if a request fails
 */
export async function applyToClusters(
  client: ApiClient,
  objects: readonly JsonObject[],
  options: ApplyOptions,
): Promise<void> {
  for (const { type, body, title } of await destinationsOf(client, objects, options)) {
    await client
      .resource(type)
      .patch(body.metadata, { type: applyPatchType, body, force: true }, { fieldValidation: 'Strict' });
    options.report(`${title} applied`);
  }
}

export async function deleteFromClusters(
  client: ApiClient,
  objects: readonly JsonObject[],
  options: ApplyOptions,
): Promise<void> {
  for (const { type, body, title } of (await destinationsOf(client, objects, options)).toReversed()) {
    const outcome = await unlessNotFound(
      client
        .resource(type)
        .delete(body.metadata)
        .then(() => 'deleted'),
    );
    options.report(`${title} ${outcome ?? 'not found'}`);
  }
}

/**
 * Returns an object's position in the apply order. Overrides are applied first and Subscriptions last, so that nothing
 * is deployed without its overrides.
 */
function rank({ kind }: KubeObject): number {
  if (kind === 'Localization' || kind === 'Globalization') return 0;
  return kind === 'Subscription' ? 2 : 1;
}

async function destinationsOf(
  client: ApiClient,
  objects: readonly JsonObject[],
  options: ApplyOptions,
): Promise<readonly Destination[]> {
  const { resources } = await discoverResources(client);
  return (objects as unknown as readonly KubeObject[])
    .toSorted((a, b) => rank(a) - rank(b))
    .map((object) => {
      const { group, version } = parseApiVersion(object.apiVersion);
      const served = resources.find((resource) => resource.group === group && resource.kind === object.kind);
      if (!served) return uncheckedDestination(object);
      const namespace = served.namespaced ? (object.metadata.namespace ?? options.namespace) : undefined;
      const body = { ...object, metadata: { ...object.metadata, namespace } };
      const title = feedText(toFeed(body));
      return isClusternetGroup(group)
        ? { type: { ...served, version }, body, title }
        : { type: { ...served, ...shadowVersion }, body, title: `template of ${title}` };
    });
}

/**
 * Returns the destination for an object whose kind the parent does not know. The shadow API, through which templates
 * are normally written, has no path for such a kind. So the object is wrapped in a Manifest, which is written directly.
 */
function uncheckedDestination(object: KubeObject): Destination {
  const { group } = parseApiVersion(object.apiVersion);
  const problem = `the parent does not know the kind ${object.kind} of ${object.apiVersion}`;
  if (isClusternetGroup(group)) throw new OperatingError('MANIFEST_INVALID', problem);
  if (!skipsValidation(object)) {
    throw new OperatingError(
      'MANIFEST_INVALID',
      `${problem}: install its CustomResourceDefinition there, or annotate the object with ${appsGroup}/skip-validating: "true"`,
    );
  }
  return {
    type: manifests,
    body: buildManifest(derivedName(object.kind, group), object),
    title: `template of ${feedText(toFeed(object))}`,
  };
}
