/** Publishes the devices of simulated nodes. Every node gets its own copy of the same ResourceSlices. */
import { ApiError, type Node, decodeObject, resourceSlices, type resourceV1 as v1 } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { OperatingError, errorMessageOf, isRecord } from '@flotilla/base';

/** The part of a ResourceSlice that is the same on all nodes. */
export type SliceTemplate = Pick<v1.ResourceSliceSpec, 'driver' | 'devices' | 'sharedCounters'>;

/**
 * Reads the ResourceSlices of one node from a manifest. Their names, pools and node selection are ignored.
 * @throws OperatingError `INVALID_OPTIONS` if the file is unreadable, has anything but ResourceSlices, or has the same
 * device in two slices
 */
export async function readSliceTemplates(file: string): Promise<readonly SliceTemplate[]> {
  const [{ readTextFile }, { flattenLists, parseYamlStream }] = await Promise.all([
    import('@flotilla/base/text-file'),
    import('@flotilla/base/parse-yaml'),
  ]);
  try {
    const objects = parseYamlStream(readTextFile(file)).flatMap(({ value }) =>
      value === null ? [] : flattenLists(value),
    );
    if (objects.length === 0 || objects.some((object) => !isRecord(object) || object['kind'] !== resourceSlices.kind)) {
      throw new Error('it must have one or more ResourceSlices, and nothing else');
    }
    const templates = objects.map((object) => {
      const { object: slice, strictProblems } = decodeObject(resourceSlices, object);
      if (strictProblems.length > 0) throw new Error(strictProblems.join(', '));
      const { driver, devices, sharedCounters } = slice.spec;
      return { driver, devices, sharedCounters };
    });
    refuseRepeatedDevices(templates);
    return templates;
  } catch (cause) {
    throw badFile(file, cause);
  }
}

const badFile = (file: string, cause: unknown): OperatingError =>
  new OperatingError('INVALID_OPTIONS', `--devices ${file}: ${errorMessageOf(cause)}`, { cause });

/** A driver's slices form one pool, in which names must be unique. The API server checks only within a slice. */
function refuseRepeatedDevices(templates: readonly SliceTemplate[]): void {
  const seen = new Set<string>();
  for (const { driver, devices = [] } of templates) {
    const repeated = devices.find(({ name }) => seen.has(`${driver}/${name}`));
    if (repeated) {
      throw new Error(`two slices of ${driver} have the device "${repeated.name}"; the file must describe one node`);
    }
    for (const { name } of devices) seen.add(`${driver}/${name}`);
  }
}

/**
 * Has the API server validate the slices of `file` in a dry run, as those of the node `nodeName`.
 * @throws OperatingError `INVALID_OPTIONS` if the API server rejects them
 */
export async function validateDevices(
  client: ApiClient,
  nodeName: string,
  { file, templates }: { readonly file: string; readonly templates: readonly SliceTemplate[] },
): Promise<void> {
  const metadata = { name: nodeName, uid: 'trial' };
  try {
    await publishDevices(client, { metadata }, { templates, generation: 1, dryRun: true });
  } catch (error) {
    throw error instanceof ApiError ? badFile(file, error) : error;
  }
}

export interface Publication {
  readonly templates: readonly SliceTemplate[];
  /** The generation of all pools. A higher one supersedes the slices of an earlier simulation. */
  readonly generation: number;
  readonly dryRun?: boolean;
  readonly signal?: AbortSignal;
}

/** Writes a node's slices, in one pool for each driver. The Node owns them, so they are deleted with it. */
export async function publishDevices(
  client: ApiClient,
  { metadata: { name: nodeName, uid = '' } }: Pick<Node, 'metadata'>,
  { templates, generation, ...options }: Publication,
): Promise<void> {
  const ownerReferences = [{ apiVersion: 'v1', kind: 'Node', name: nodeName, uid, controller: true }];
  for (const [i, template] of templates.entries()) {
    const pool = {
      name: nodeName,
      generation,
      resourceSliceCount: templates.filter(({ driver }) => driver === template.driver).length,
    };
    const metadata = { name: `${nodeName}-${template.driver}-${i}`.toLowerCase(), ownerReferences };
    const slice = {
      apiVersion: 'resource.k8s.io/v1',
      kind: 'ResourceSlice',
      metadata,
      spec: { ...template, nodeName, pool },
    } as const;
    await client.resource(resourceSlices).apply(slice, { ...options, force: true });
  }
}
