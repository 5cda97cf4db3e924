/** The few verbs of `flotilla get|apply|delete|logs`, over REST as kubectl does them. */
import { restQuery } from '@flotilla/api-client/rest';
import { OperatingError, isRecord } from '@flotilla/base';
import { stringify } from 'yaml';
import {
  type ApiResource,
  type Fields,
  type KubeConnection,
  discoverResources,
  findKind,
  findResource,
  listOf,
  resourcePath,
  successful,
  textOf,
} from '@flotilla/sdk';
import type { Manifest } from '@flotilla/sdk/manifests';
import { textTable } from '../terminal/text-table.ts';

const tableAccept = 'application/json;as=Table;v=v1;g=meta.k8s.io,application/json';

export interface GetOptions {
  /** A resource's word, or several with commas. */
  readonly resource: string;
  readonly name?: string | undefined;
  readonly namespace: string;
  readonly allNamespaces: boolean;
  readonly selector?: string | undefined;
  /** Default: a table with the usual columns. */
  readonly output?: 'wide' | 'yaml' | 'json' | undefined;
}

/** Returns the requested objects as text. */
export async function getText(connection: KubeConnection, options: GetOptions): Promise<string> {
  if (options.allNamespaces && options.name !== undefined) {
    throw new OperatingError(
      'INVALID_OPTIONS',
      'a name needs a single namespace: leave out --all-namespaces or the name',
    );
  }
  const resources = await discoverResources(connection);
  const found = options.resource.split(',').map((word) => findResource(resources, word));
  if (options.output === 'json') return JSON.stringify(await wholeObjects(connection, found, options), undefined, 4);
  if (options.output === 'yaml') {
    // kubectl reads YAML 1.1, in which a bare `yes` or `on` is no text.
    return stringify(await wholeObjects(connection, found, options), { compat: 'yaml-1.1', lineWidth: 0 }).replace(
      /\n$/,
      '',
    );
  }
  const tables = await Promise.all(found.map((resource) => oneTable(connection, resource, options)));
  return tables.filter((table) => table !== '').join('\n\n') || 'No resources found';
}

function pathOf(resource: ApiResource, { name, namespace, allNamespaces, selector }: GetOptions): string {
  return (
    resourcePath(resource, { name, namespace: allNamespaces ? undefined : namespace }) +
    restQuery({ labelSelector: selector })
  );
}

/** Returns one named object as it is, and anything else as a List. Managed fields are left out, as kubectl does. */
async function wholeObjects(
  connection: KubeConnection,
  resources: readonly ApiResource[],
  options: GetOptions,
): Promise<unknown> {
  const items: Fields[] = [];
  for (const resource of resources) {
    const answer = successful(await connection.send({ method: 'GET', path: pathOf(resource, options) })) as Fields;
    for (const object of options.name === undefined ? listOf(answer['items']) : [answer]) {
      const metadata = { ...(isRecord(object['metadata']) && object['metadata']), managedFields: undefined };
      items.push({ apiVersion: answer['apiVersion'], kind: resource.kind, ...object, metadata });
    }
  }
  return options.name !== undefined && items.length === 1 ? items[0] : { apiVersion: 'v1', kind: 'List', items };
}

async function oneTable(connection: KubeConnection, resource: ApiResource, options: GetOptions): Promise<string> {
  const { allNamespaces, output } = options;
  const table = successful(
    await connection.send({ method: 'GET', path: pathOf(resource, options), accept: tableAccept }),
  );
  if (!isRecord(table)) return '';
  const columns = listOf(table['columnDefinitions']).map((column, i) => ({
    i,
    heading: textOf(column['name']).toUpperCase(),
    shown: output === 'wide' || column['priority'] === 0 || column['priority'] === undefined,
  }));
  const shown = columns.filter((column) => column.shown);
  const rows = listOf(table['rows']);
  if (rows.length === 0) return '';
  const withNamespace = allNamespaces && resource.namespaced;
  return textTable([
    [...(withNamespace ? ['NAMESPACE'] : []), ...shown.map(({ heading }) => heading)],
    ...rows.map((row) => [...(withNamespace ? [namespaceOf(row)] : []), ...cellsOf(row, shown)]),
  ]);
}

function cellsOf(row: Fields, columns: readonly { i: number }[]): readonly string[] {
  const cells: unknown[] = Array.isArray(row['cells']) ? row['cells'] : [];
  return columns.map(({ i }) => {
    const cell = cells[i];
    return typeof cell === 'string' || typeof cell === 'number' || typeof cell === 'boolean' ? String(cell) : '';
  });
}

function namespaceOf(row: Fields): string {
  const object = isRecord(row['object']) ? row['object'] : {};
  return isRecord(object['metadata']) ? textOf(object['metadata']['namespace']) : '';
}

/** Creates each object, or changes it to what the manifest says. Calls `tell` after each. */
export async function applyManifests(
  connection: KubeConnection,
  manifests: readonly Manifest[],
  options: { namespace: string; tell: (line: string) => void; onlyCreates?: boolean },
): Promise<void> {
  const resources = await discoverResources(connection);
  for (const manifest of manifests) {
    const resource = findKind(resources, manifest.apiVersion, manifest.kind);
    const namespace = manifest.namespace ?? options.namespace;
    const verb = await applyOne(connection, resource, { ...manifest, namespace }, options);
    if (verb !== undefined) options.tell(`${label(resource, manifest.name)} ${verb}`);
  }
}

async function applyOne(
  connection: KubeConnection,
  resource: ApiResource,
  manifest: Manifest,
  { onlyCreates = false },
): Promise<string | undefined> {
  const { name, namespace, object } = manifest;
  const path = resourcePath(resource, { name, namespace });
  const query = '?fieldManager=flotilla&fieldValidation=Strict';
  const present = await connection.send({ method: 'GET', path });
  if (present.status === 404) {
    const collection = resourcePath(resource, { namespace });
    const body = { type: 'application/json', value: object };
    successful(await connection.send({ method: 'POST', path: collection + query, body }));
    return 'created';
  }
  const before = versionOf(successful(present));
  if (onlyCreates) return undefined;
  const patch = (type: string) =>
    connection.send({ method: 'PATCH', path: path + query, body: { type, value: object } });
  const strategic = await patch('application/strategic-merge-patch+json');
  // A custom resource takes no strategic patch.
  const after = successful(strategic.status === 415 ? await patch('application/merge-patch+json') : strategic);
  return versionOf(after) === before ? 'unchanged' : 'configured';
}

function versionOf(object: unknown): string {
  const metadata = isRecord(object) && isRecord(object['metadata']) ? object['metadata'] : {};
  return textOf(metadata['resourceVersion']);
}

export interface DeleteTarget {
  readonly resource: ApiResource;
  readonly name: string;
  readonly namespace: string;
}

/** Deletes each target. A missing object is reported, but is not an error. */
export async function deleteTargets(
  connection: KubeConnection,
  targets: readonly DeleteTarget[],
  tell: (line: string) => void,
): Promise<void> {
  for (const { resource, name, namespace } of targets) {
    const body = { type: 'application/json', value: { propagationPolicy: 'Background' } };
    const answer = await connection.send({ method: 'DELETE', path: resourcePath(resource, { name, namespace }), body });
    if (answer.status !== 404) successful(answer);
    tell(`${label(resource, name)} ${answer.status === 404 ? 'not found' : 'deleted'}`);
  }
}

/** Returns the objects that `flotilla delete -f FILE` or `flotilla delete RESOURCE NAME…` means. */
export async function deletionTargets(
  connection: KubeConnection,
  what: { manifests: readonly Manifest[]; resource?: string | undefined; names: readonly string[]; namespace: string },
): Promise<readonly DeleteTarget[]> {
  const isNamed = what.resource === undefined ? what.manifests.length > 0 : what.names.length > 0;
  if (!isNamed) throw new OperatingError('INVALID_OPTIONS', 'name the objects to delete: RESOURCE NAME…, or -f FILE');
  const resources = await discoverResources(connection);
  const fromFiles = what.manifests.map(({ apiVersion, kind, name, namespace }) => ({
    resource: findKind(resources, apiVersion, kind),
    name,
    namespace: namespace ?? what.namespace,
  }));
  if (what.resource === undefined) return fromFiles;
  const resource = findResource(resources, what.resource);
  return [...fromFiles, ...what.names.map((name) => ({ resource, name, namespace: what.namespace }))];
}

function label({ plural, group }: ApiResource, name: string): string {
  return `${plural}${group === '' ? '' : `.${group}`}/${name}`;
}

export interface LogsOptions {
  /** A pod's name, or `deploy/NAME` for one of its pods. */
  readonly of: string;
  readonly namespace: string;
  readonly container?: string | undefined;
  readonly follow: boolean;
  readonly tail?: string | undefined;
  readonly signal: AbortSignal;
}

/** Opens the log as a stream. */
export async function openLogs(connection: KubeConnection, options: LogsOptions): Promise<AsyncIterable<Buffer>> {
  const name = await podOf(connection, options);
  const query = new URLSearchParams();
  if (options.container !== undefined) query.set('container', options.container);
  if (options.follow) query.set('follow', 'true');
  if (options.tail !== undefined) query.set('tailLines', options.tail);
  const at = `/api/v1/namespaces/${encodeURIComponent(options.namespace)}/pods/${encodeURIComponent(name)}`;
  const path = `${at}/log?${query.toString()}`;
  return connection.stream({ method: 'GET', path, accept: '*/*', signal: options.signal });
}

async function podOf(connection: KubeConnection, { of, namespace }: LogsOptions): Promise<string> {
  const [word = '', name] = of.split('/');
  if (name === undefined) return word;
  const resource = findResource(await discoverResources(connection), word);
  if (resource.plural === 'pods') return name;
  const owner = successful(await connection.send({ method: 'GET', path: resourcePath(resource, { name, namespace }) }));
  const spec = isRecord(owner) && isRecord(owner['spec']) ? owner['spec'] : {};
  const selector = isRecord(spec['selector']) ? spec['selector'] : {};
  const labels = isRecord(selector['matchLabels']) ? selector['matchLabels'] : selector;
  const query = Object.entries(labels).map(([key, value]) => `${key}=${String(value)}`);
  const path = `/api/v1/namespaces/${encodeURIComponent(namespace)}/pods?labelSelector=${encodeURIComponent(query.join(','))}`;
  const pods = successful(await connection.send({ method: 'GET', path }));
  const [first] = isRecord(pods) ? listOf(pods['items']) : [];
  const pod = first && isRecord(first['metadata']) ? textOf(first['metadata']['name']) : '';
  if (query.length === 0 || pod === '') throw new OperatingError('NO_PODS', `${of} has no pods`);
  return pod;
}
