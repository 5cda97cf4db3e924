/** Implements `flotilla get`, whose output matches that of `kubectl get`. */
import {
  OperatingError,
  blankControlCharacters,
  errorMessageOf,
  jsonText,
  textTable,
  isJsonNumber,
} from '@flotilla/base';
import { type Fields, recordsInList, stringOrEmpty } from '@flotilla/cluster/kube';
import type { ApiClient } from '@flotilla/api-client';
import { discoverResources, explainApiError } from '@flotilla/api-client/rest';
import { type Scope, type Target, readMetadataFields, qualifiedKind, resolveTargets } from './targets.ts';
import { yamlText } from '../terminal/yaml-text.ts';

const tableAccept = 'application/json;as=Table;v=v1;g=meta.k8s.io,application/json';

export interface GetOptions extends Scope {
  /** The output format. Default: a table with the standard columns. */
  readonly output?: 'wide' | 'yaml' | 'json' | 'name' | undefined;
  readonly tell: (text: string) => void;
}

interface Found extends Target {
  readonly body: Fields;
}

/**
 * Prints the selected objects, even if some of them cannot be read.
 * @throws OperatingError `GET_FAILED` after printing, with the errors for the objects that could not be read
 */
export async function getObjects(client: ApiClient, args: readonly string[], options: GetOptions): Promise<void> {
  const { output, tell, ...scope } = options;
  const targets = resolveTargets((await discoverResources(client)).allVersions, args, scope);
  const isTable = output === undefined || output === 'wide';
  const results = await Promise.allSettled(
    targets.map(async (target): Promise<Found> => {
      const { resource, namespace, name, selector: labelSelector = '' } = target;
      const { group, version, plural, namespaced } = resource;
      const ref = { group, version, resource: plural, namespace: namespaced ? namespace : undefined, name };
      const how = { query: { labelSelector }, accept: isTable ? tableAccept : undefined };
      return { ...target, body: (await client.transport.get(ref, how)) as Fields };
    }),
  );
  const found = results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []));
  const failures = results.flatMap((result) =>
    result.status === 'rejected' ? errorMessageOf(explainApiError(result.reason)) : [],
  );
  const text = found.length === 0 ? '' : (isTable ? tablesText : objectsText)(found, targets, options);
  if (text !== '') tell(text);
  if (failures.length > 0) throw new OperatingError('GET_FAILED', [...new Set(failures)].join('\n'));
  if (text !== '' || !isTable) return;
  const isInNamespace = scope.namespace !== undefined && targets.every(({ resource }) => resource.namespaced);
  process.stderr.write(`No resources found${isInNamespace ? ` in ${scope.namespace} namespace.` : ''}\n`);
}

/**
 * Formats objects as names, JSON or YAML. In JSON and YAML, a single named object is printed by itself, and any other
 * result is wrapped in a List.
 */
function objectsText(found: readonly Found[], targets: readonly Target[], { output }: GetOptions): string {
  if (output === 'name')
    return found
      .flatMap((one) => objectsOf(one).map((object) => `${qualifiedKind(one.resource)}/${nameOf(object)}`))
      .map(blankControlCharacters)
      .join('\n');
  const items = found.flatMap(objectsOf);
  const isSingle = targets.length === 1 && targets[0]?.name !== undefined;
  const value = isSingle ? items[0] : { apiVersion: 'v1', kind: 'List', items };
  if (output === 'json') return jsonText(value, 4);
  return yamlText(value);
}

function objectsOf({ resource, name, body }: Found): readonly Fields[] {
  return (name === undefined ? recordsInList(body['items']) : [body]).map((object) => ({
    apiVersion: body['apiVersion'],
    kind: resource.kind,
    ...object,
    metadata: { ...readMetadataFields(object), managedFields: undefined },
  }));
}

function tablesText(found: readonly Found[], targets: readonly Target[], { output, namespace }: GetOptions): string {
  const resources = [...new Set(targets.map(({ resource }) => resource))];
  const texts = resources.flatMap((resource) => {
    const tables = found.filter((one) => one.resource === resource).map(tableOf);
    const columns = recordsInList(tables[0]?.['columnDefinitions']).flatMap(({ name, priority = 0, format }, i) => {
      const prefix = resources.length > 1 && format === 'name' ? `${qualifiedKind(resource)}/` : '';
      const cell = (row: Fields): string => prefix + cellText(row, i);
      return output === 'wide' || priority === 0 ? { heading: stringOrEmpty(name).toUpperCase(), cell } : [];
    });
    if (namespace === undefined && resource.namespaced)
      columns.unshift({
        heading: 'NAMESPACE',
        cell: (row) => stringOrEmpty(readMetadataFields(row['object'])['namespace']),
      });
    const rows = tables
      .flatMap((table) => recordsInList(table['rows']))
      .map((row) => columns.map(({ cell }) => cell(row)));
    return rows.length === 0 ? [] : textTable([columns.map(({ heading }) => heading), ...rows]);
  });
  return texts.join('\n\n');
}

/**
 * Returns the response as a Table. If the server returned plain objects, as an aggregated API server may, builds a
 * table with only a Name column.
 */
function tableOf(found: Found): Fields {
  if (found.body['kind'] === 'Table') return found.body;
  const rows = objectsOf(found).map((object) => ({ object, cells: [nameOf(object)] }));
  return { columnDefinitions: [{ name: 'Name', format: 'name' }], rows };
}

function cellText({ cells }: Fields, i: number): string {
  const cell: unknown = Array.isArray(cells) ? cells[i] : undefined;
  return typeof cell === 'string' || isJsonNumber(cell) || typeof cell === 'boolean' ? String(cell) : '';
}

function nameOf(object: Fields): string {
  return stringOrEmpty(readMetadataFields(object)['name']);
}
