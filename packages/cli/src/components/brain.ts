import {
  type BrainOptionValues,
  type SnapshotFileStatus,
  brainOptionTable,
  brainSettings,
  restoreMember,
  snapshotStatus,
  startBrain,
} from '@flotilla/brain';
import { type LogLevel, OperatingError, type OptionTable, parseOptions } from '@flotilla/base';
import { logLevelOf } from './common-options.ts';
import type { Component, StartInput } from './component.ts';
import { runStoreFast } from './engine.ts';

const envPrefix = 'ETCD_';

const memberOptionTable = {
  'config-file': {
    kind: 'string',
    placeholder: 'PATH',
    help: "Configuration in etcd's YAML form; all other flags and the environment are ignored then",
  },
  ...brainOptionTable,
} as const satisfies OptionTable;

export const brainComponent: Component = {
  options: memberOptionTable,
  envPrefix,
  commands: { restore, snapshot },
  async start({ argv, env, logger }) {
    const values = await optionsOf({ argv, env });
    return await startBrain({ settings: brainSettings(values), logger: logger(levelOf(values['log-level'])) });
  },
  whenReady: runStoreFast,
};

/** At the levels `panic` and `fatal`, etcd logs only why it ended. A member says that in any case, so it needs no log. */
function levelOf(name: string): LogLevel {
  return name === 'panic' || name === 'fatal' ? 'silent' : logLevelOf(name);
}

async function optionsOf({ argv, env }: Pick<StartInput, 'argv' | 'env'>): Promise<BrainOptionValues> {
  const { 'config-file': file, ...values } = parseOptions(memberOptionTable, { argv, env, envPrefix });
  if (file === undefined || file === '') return values;
  const { flagsOfConfigFile } = await import('./brain-config-file.ts');
  return parseOptions(brainOptionTable, { argv: flagsOfConfigFile(file, brainOptionTable), env: {} });
}

/** The flags of `etcdutl snapshot restore`, in addition to the member's flags. */
const restoreOptionTable = {
  ...brainOptionTable,
  'bump-revision': { kind: 'integer', default: 0, min: 0, help: 'How much to raise the revision by' },
  'mark-compacted': {
    kind: 'boolean',
    default: false,
    help: 'Compact up to the raised revision; to be given with --bump-revision, and not without',
  },
} as const satisfies OptionTable;

/** `restore FILE` and the flags that the member will be started with. */
async function restore({ argv, env, logger }: StartInput): Promise<string> {
  const [file, ...flags] = argv;
  if (file === undefined || file.startsWith('-')) {
    throw new OperatingError(
      'INVALID_OPTIONS',
      'name the snapshot first: flotilla brain restore FILE --data-dir PATH …',
    );
  }
  const given = parseOptions(restoreOptionTable, { argv: flags, env, envPrefix });
  const { 'bump-revision': bumpRevisionBy, 'mark-compacted': markCompacted, ...values } = given;
  if (markCompacted !== bumpRevisionBy > 0) {
    throw new OperatingError(
      'INVALID_OPTIONS',
      '--bump-revision and --mark-compacted go together: give both, or none of them',
    );
  }
  const settings = brainSettings(values);
  const { revision } = await restoreMember(settings, { file, logger: logger('warn'), bumpRevisionBy });
  return `restored revision ${revision} into ${settings.dataDir}: start the member with the same flags`;
}

const snapshotOptionTable = {
  'write-out': {
    kind: 'string',
    default: 'simple',
    check: (value: string) => (Object.hasOwn(statusForms, value) ? undefined : `"${value}" is neither simple nor json`),
    help: 'simple or json',
  },
} as const satisfies OptionTable;

/** The output formats of `etcdutl snapshot status`. */
const statusForms: Readonly<Record<string, (status: SnapshotFileStatus) => string>> = {
  simple: ({ hash, revision, keyCount, sizeBytes }) =>
    [hash.toString(16), revision, keyCount, sizeText(sizeBytes)].join(', '),
  json: ({ hash, revision, keyCount, sizeBytes }) =>
    JSON.stringify({ hash, revision, totalKey: keyCount, totalSize: sizeBytes }),
};

/** `snapshot status FILE`. */
async function snapshot({ argv, env }: StartInput): Promise<string> {
  const [verb, file, ...flags] = argv;
  if (verb !== 'status' || file === undefined || file.startsWith('-')) {
    throw new OperatingError(
      'INVALID_OPTIONS',
      'name the snapshot: flotilla brain snapshot status FILE [--write-out=json]',
    );
  }
  const { 'write-out': form } = parseOptions(snapshotOptionTable, { argv: flags, env, envPrefix });
  const status = await snapshotStatus(file);
  return statusForms[form]?.(status) ?? '';
}

/** In powers of 1000, with one digit behind the point below ten: `9.5 MB`, `21 kB`. */
function sizeText(bytes: number): string {
  const units = ['B', 'kB', 'MB', 'GB', 'TB'];
  const power = bytes < 10 ? 0 : Math.min(units.length - 1, Math.floor(Math.log10(bytes) / 3));
  const value = Math.floor((bytes / 1000 ** power) * 10 + 0.5) / 10;
  return `${value < 10 && bytes >= 10 ? value.toFixed(1) : value.toFixed(0)} ${units[power]}`;
}
