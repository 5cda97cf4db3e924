/**
 * Implements `flotilla store restore` and `flotilla store snapshot status`, which are modeled on `etcdutl`, and
 * `flotilla store convert` and `flotilla store recover`. Each function returns the text to print.
 */
import {
  OperatingError,
  type OptionTable,
  createLogger,
  describeOptions,
  parseOptions,
  sizeText,
  textTable,
} from '@flotilla/base';
import { type SnapshotFileStatus, convertSnapshotForEtcd, snapshotStatus } from '../member/snapshot-file.ts';
import { storeOptionTable } from '../config/option-table.ts';
import { storeSettings } from '../config/options.ts';
import { recoverStore } from '../recover.ts';
import { restoreMember } from '../restore.ts';

const environment = { env: process.env, envPrefix: 'ETCD_' };

/** The flags of `etcdutl snapshot restore`, in addition to the member's flags. */
const restoreOptionTable = {
  ...storeOptionTable,
  'bump-revision': { kind: 'integer', default: 0, min: 0, help: 'Amount by which to increase the revision' },
  'mark-compacted': {
    kind: 'boolean',
    default: false,
    help: 'Compact up to the bumped revision; requires --bump-revision',
  },
} as const satisfies OptionTable;

/**
 * Runs `flotilla store restore`. `argv` is the snapshot file, followed by the flags with which the restored member will
 * be started.
 */
export async function restore(argv: readonly string[]): Promise<string> {
  const [file, ...flags] = argv;
  if (file === undefined || file.startsWith('-')) {
    throw new OperatingError(
      'INVALID_OPTIONS',
      'name the snapshot first: flotilla store restore FILE --data-dir PATH …',
    );
  }
  const given = parseOptions(restoreOptionTable, { argv: flags, ...environment });
  const { 'bump-revision': bumpRevisionBy, 'mark-compacted': markCompacted, ...values } = given;
  if (markCompacted !== bumpRevisionBy > 0) {
    throw new OperatingError(
      'INVALID_OPTIONS',
      '--bump-revision and --mark-compacted go together: give both or neither',
    );
  }
  const settings = storeSettings(values);
  const logger = createLogger({ component: 'store', level: 'warn' });
  const { revision } = await restoreMember(settings, { file, logger, bumpRevisionBy });
  return `restored revision ${revision} into ${settings.dataDir}: start the member with the same flags`;
}

const snapshotOptionTable = {
  'write-out': {
    kind: 'string',
    default: 'simple',
    check: (value: string) =>
      Object.hasOwn(statusForms, value) ? undefined : `"${value}" is not simple, json or table`,
    help: 'Output format: simple, json or table; also -w',
  },
} as const satisfies OptionTable;

/** The output formats of `etcdutl snapshot status`. */
const statusForms: Readonly<Record<string, (status: SnapshotFileStatus) => string>> = {
  simple: (status) => statusCells(status).join(', '),
  table: (status) => textTable([['HASH', 'REVISION', 'TOTAL KEYS', 'TOTAL SIZE'], statusCells(status)]),
  json: ({ hash, revision, keyCount, sizeBytes }) =>
    JSON.stringify({ hash, revision, totalKey: keyCount, totalSize: sizeBytes }),
};

function statusCells({ hash, revision, keyCount, sizeBytes }: SnapshotFileStatus): readonly string[] {
  return [hash.toString(16), String(revision), String(keyCount), sizeText(sizeBytes)];
}

const convertOptionTable = {
  'to-etcd': { kind: 'string', help: 'New file to write, for `etcdutl snapshot restore`' },
} as const satisfies OptionTable;

/** Runs `flotilla store convert FILE --to-etcd NEW_FILE`. */
export async function convert(argv: readonly string[]): Promise<string> {
  const [file, ...flags] = argv;
  const misuse = new OperatingError(
    'INVALID_OPTIONS',
    `name both files: ${subcommands.convert.usage} --to-etcd NEW_FILE`,
  );
  if (file === undefined || file.startsWith('-')) throw misuse;
  const { 'to-etcd': output } = parseOptions(convertOptionTable, { argv: flags, env: {} });
  if (!output) throw misuse;
  const revision = await convertSnapshotForEtcd({ file, output });
  return `wrote revision ${revision} to ${output}: restore it on each etcd member with \`etcdutl snapshot restore\``;
}

/** Runs `flotilla store recover DIRECTORY`. */
export async function recover([directory, ...flags]: readonly string[]): Promise<string> {
  if (directory === undefined || directory.startsWith('-') || flags.length > 0)
    throw new OperatingError('INVALID_OPTIONS', `name only the directory: ${subcommands.recover.usage}`);
  return (await recoverStore(directory)).join('\n');
}

/** The subcommands of `flotilla store`, for the help and for the command reference. */
export const subcommands = {
  restore: {
    usage: 'flotilla store restore FILE',
    summary: 'restore a snapshot into --data-dir',
    flags: restoreOptionTable,
    envPrefix: environment.envPrefix,
  },
  recover: {
    usage: 'flotilla store recover DIRECTORY',
    summary:
      'rebuild the stopped store of a local cluster, or an embedded store, from the members that still have their data',
    flags: {},
    envPrefix: undefined,
  },
  snapshot: {
    usage: 'flotilla store snapshot status FILE',
    summary: 'verify a snapshot and print its status',
    flags: snapshotOptionTable,
    envPrefix: undefined,
  },
  convert: {
    usage: 'flotilla store convert FILE',
    summary: "convert a snapshot to etcd's format, with its keys, revisions, leases, users and roles",
    flags: convertOptionTable,
    envPrefix: undefined,
  },
};

/** Returns the help text of a subcommand. */
export function describeSubcommand(name: keyof typeof subcommands): string {
  const { usage, summary, flags, envPrefix } = subcommands[name];
  return `${usage}: ${summary}\n\n${describeOptions(flags, envPrefix)}`;
}

/**
 * Runs `flotilla store snapshot status FILE`, which verifies a snapshot file, and returns the snapshot's status as
 * text.
 */
export async function snapshot(argv: readonly string[]): Promise<string> {
  const [verb, ...flags] = argv.map((word) => word.replace(/^-w$/, '--write-out').replace(/^-w=?/, '--write-out='));
  const fileIndex = flags.findIndex((word, i) => !word.startsWith('-') && flags[i - 1] !== '--write-out');
  const file = flags[fileIndex];
  if (verb === 'save' || verb === 'restore') {
    const remedy = 'save one with `etcdctl snapshot save FILE`, and restore one with `flotilla store restore FILE`';
    throw new OperatingError('INVALID_OPTIONS', `this command only shows the status of a snapshot: ${remedy}`);
  }
  if (verb !== 'status' || file === undefined) {
    throw new OperatingError(
      'INVALID_OPTIONS',
      'name the snapshot: flotilla store snapshot status FILE [--write-out=json]',
    );
  }
  const { 'write-out': form } = parseOptions(snapshotOptionTable, {
    argv: flags.toSpliced(fileIndex, 1),
    ...environment,
  });
  const status = await snapshotStatus(file);
  return statusForms[form]?.(status) ?? '';
}
