/**
 * Loads webhook configurations and admission policies from a plugin's `staticManifestsDir`. They must work before the
 * cluster has any objects, so they can refer to neither a Service nor a parameter object.
 */
import { isDeepStrictEqual } from 'node:util';
import { type Kind, type KubeObject, objectWrite } from '@flotilla/api';
import {
  type Clock,
  type Logger,
  errorMessageOf,
  isRecord,
  repeat,
  stringifyExactJson,
  systemClock,
  systemRandomness,
} from '@flotilla/base';
import { type FileSource, type ManifestFiles, diskFiles } from '../../config/file-source.ts';
import { invalidConfiguration } from '../../config/files.ts';

/** The suffix of the names of all static manifests. */
export const staticSuffix = '.static.k8s.io';

export interface StaticManifests {
  readonly plugin: string;
  readonly objects: readonly KubeObject[];
  /** The files that `objects` come from. */
  readonly files: ManifestFiles;
  /**
   * Reads the directory again, and resolves to true if it has changed.
   * @throws OperatingError `INVALID_OPTIONS` if a manifest is invalid. `objects` is then unchanged.
   */
  reload(): Promise<boolean>;
  /** Replaces the manifests with those that another process has read and accepted. */
  adopt(files: ManifestFiles): Promise<boolean>;
}

/** The fields of the six kinds that have further rules in a static manifest. */
interface Manifest extends KubeObject {
  readonly webhooks?: readonly { readonly clientConfig: { readonly service?: object } }[];
  readonly spec?: { readonly paramKind?: object; readonly paramRef?: object; readonly policyName?: string };
}

const reloadIntervalMs = 5_000;

/**
 * Reads the manifests of one plugin.
 * @throws OperatingError `INVALID_OPTIONS` if the directory is unreadable or a manifest is invalid.
 */
export async function readStaticManifests(
  directory: string,
  { plugin, kinds, source }: { readonly plugin: string; readonly kinds: readonly Kind[]; readonly source: FileSource },
): Promise<StaticManifests> {
  const load = async (read: () => ManifestFiles): Promise<boolean> => {
    try {
      const files = read();
      if (isDeepStrictEqual(files, manifests.files)) return false;
      Object.assign(manifests, { objects: await parseManifests(files, kinds), files });
      return true;
    } catch (error) {
      throw invalidConfiguration(directory, errorMessageOf(error));
    }
  };
  const manifests: StaticManifests = {
    plugin,
    objects: [],
    files: [],
    reload: () => load(() => diskFiles.readManifests(directory)),
    adopt: (files) => load(() => files),
  };
  await load(() => source.readManifests(directory));
  return manifests;
}

/** Reloads the manifests until the signal is aborted. Each new problem is logged once. */
export async function followStaticManifests(
  manifests: StaticManifests,
  { clock, logger, onChange }: { readonly clock: Clock; readonly logger: Logger; readonly onChange: () => void },
  signal: AbortSignal,
): Promise<void> {
  let logged: string | undefined;
  const reload = async (): Promise<void> => {
    const problem = await manifests.reload().then((hasChanged) => void (hasChanged && onChange()), errorMessageOf);
    if (problem !== undefined && problem !== logged)
      logger.error('keeping the previous static admission manifests', { error: problem });
    logged = problem;
  };
  await repeat(reload, { clock, signal, periodMs: reloadIntervalMs });
}

async function parseManifests(files: ManifestFiles, kinds: readonly Kind[]): Promise<readonly Manifest[]> {
  const { parseYamlStream } = await import('@flotilla/base/parse-yaml');
  const all = files.flatMap(({ name, text }) => {
    try {
      return parseYamlStream(text)
        .flatMap(({ value }) => itemsOf(value))
        .map((item) => validate(item, kinds));
    } catch (error) {
      throw new Error(`${name}: ${errorMessageOf(error)}`, { cause: error });
    }
  });
  for (const manifest of all) {
    const problem = findProblem(manifest, all);
    if (problem !== undefined) throw new Error(`${manifest.kind} ${manifest.metadata.name}: ${problem}`);
  }
  return all;
}

function itemsOf(document: unknown): readonly unknown[] {
  if (document === null) return [];
  if (!isRecord(document) || !String(document['kind']).endsWith('List')) return [document];
  return Array.isArray(document['items']) ? document['items'] : [document];
}

/** Returns the object as a create would store it, with its defaults. */
function validate(item: unknown, kinds: readonly Kind[]): Manifest {
  const kind = kinds.find((one) => isRecord(item) && one.kind === item['kind']);
  if (!kind) throw new Error(`expected ${kinds.map((one) => one.kind).join(' or ')}`);
  const write = objectWrite(
    {
      operation: 'create',
      target: { kind, namespace: '', name: '' },
      subresource: '',
      body: stringifyExactJson(item),
      contentType: 'application/json',
      fieldManager: '',
      force: false,
      fieldValidation: 'Strict',
      warn: () => undefined,
    },
    { clock: systemClock, randomness: systemRandomness, keepsManagers: false },
  );
  return write.settle(undefined, write.propose(undefined)).object;
}

function findProblem(manifest: Manifest, all: readonly Manifest[]): string | undefined {
  const { kind, metadata, webhooks = [], spec = {} } = manifest;
  if (!metadata.name.endsWith(staticSuffix)) return `the name must end with ${staticSuffix}`;
  if (all.some((one) => one !== manifest && one.kind === kind && one.metadata.name === metadata.name))
    return 'the name is used twice';
  if (webhooks.some(({ clientConfig }) => clientConfig.service)) return 'a static webhook needs a URL, not a Service';
  if (spec.paramKind ?? spec.paramRef) return 'a static policy cannot have parameters';
  const { policyName } = spec;
  if (policyName !== undefined && !all.some((one) => one.kind !== kind && one.metadata.name === policyName))
    return `the policy ${policyName} is not in this directory`;
  return undefined;
}
