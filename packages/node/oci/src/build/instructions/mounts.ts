/** Implements the mount types of `RUN --mount`: bind, cache, secret, ssh and tmpfs. */
import { existsSync, mkdirSync } from 'node:fs';
import { join, posix } from 'node:path';
import { type EndStep, errorCodeOf, retry } from '@flotilla/base';
import { type UserNamespace, lockDirectory } from '@flotilla/linux';
import { withOwnerRecord } from '../../layers/recorded-owners.ts';
import { untar } from '../../layers/unpacking.ts';
import { instructionError } from '../dockerfile/words.ts';
import { writeEntries } from '../files/archives.ts';
import {
  type FileNode,
  type TreeEntry,
  fileCacheIdentity,
  newDirectory,
  resolveInTree,
  toLatin1,
  walkTree,
} from '../files/tree.ts';
import { hashCacheKey } from '../stage/cache.ts';
import { splitAssignment } from '../stage/stage.ts';
import { notFound, sourceTree } from './copy.ts';
import { type Build, type Scope, parseBoolean, parseCount, parseMode } from './scope.ts';
import type { StepMount } from './step-runner.ts';

export interface PlannedMount {
  /**
   * The text that this mount adds to the build step's cache key, in addition to the `--mount` flag itself. A secret's
   * value is never included.
   */
  readonly input?: string;
  readonly environment?: readonly (readonly [string, string])[];
  /** A directory that the step must lock for exclusive use while it runs. */
  readonly lock?: string | undefined;
  /** The target and the files of a bind mount. */
  readonly files?: { readonly target: string; readonly node: FileNode };
  open(users: UserNamespace): Promise<readonly StepMount[]> | readonly StepMount[];
}

type Options = ReadonlyMap<string, string>;

interface MountType {
  readonly options: readonly string[];
  plan(options: Options, scope: Scope): Promise<PlannedMount> | PlannedMount;
}

const mountTypes: ReadonlyMap<string, MountType> = new Map([
  ['bind', { options: ['from', 'source', 'ro', 'rw'], plan: planBind }],
  ['cache', { options: ['id', 'sharing', 'mode', 'uid', 'gid', 'ro', 'rw'], plan: planCache }],
  ['secret', { options: ['id', 'source', 'env', 'required', 'mode', 'uid', 'gid'], plan: planSecret }],
  ['ssh', { options: ['id', 'required', 'mode', 'uid', 'gid'], plan: planSsh }],
  ['tmpfs', { options: ['size'], plan: planTmpfs }],
]);

const aliases = new Map(
  Object.entries({ dst: 'target', destination: 'target', src: 'source', readonly: 'ro', readwrite: 'rw' }),
);
const lockPollMs = 100;

/**
 * Parses the value of one `RUN --mount` flag, and plans the mount.
 * @param text the flag's value, such as `type=cache,target=/root/.npm`
 */
export async function planMount(text: string, scope: Scope): Promise<PlannedMount> {
  const fields = text.split(',').map(splitAssignment);
  const options = new Map(fields.map(([key, value = 'true']) => [aliases.get(key) ?? key, value]));
  const name = options.get('type') ?? 'bind';
  const type = mountTypes.get(name);
  if (!type) throw instructionError(`--mount=type=${name} is not supported`);
  const unknown = [...options.keys()].find((key) => !['type', 'target', ...type.options].includes(key));
  if (unknown !== undefined) throw instructionError(`the option "${unknown}" of --mount=type=${name} is not supported`);
  return type.plan(options, scope);
}

function targetOf(options: Options, { stage }: Scope): string {
  const given = options.get('target') ?? '';
  const target = posix.resolve('/', stage.config.WorkingDir ?? '', given);
  if (given === '' || target === '/') throw instructionError('--mount needs a target other than /');
  return target;
}

function readOnlyOf(options: Options): boolean | undefined {
  const [ro, rw] = [options.get('ro'), options.get('rw')];
  if (rw !== undefined) return !parseBoolean('rw', rw);
  return ro === undefined ? undefined : parseBoolean('ro', ro);
}

function permissionsOf(options: Options, defaultMode: string) {
  const id = (name: string): number => parseCount(name, options.get(name) ?? '0');
  return { mode: parseMode('mode', options.get('mode') ?? defaultMode), uid: id('uid'), gid: id('gid') };
}

/**
 * Plans a bind mount. The step gets a copy of the source, which contains neither ignored files nor anything outside the
 * source. Writes to the copy are discarded.
 */
async function planBind(options: Options, scope: Scope): Promise<PlannedMount> {
  const [target, isReadOnly] = [targetOf(options, scope), readOnlyOf(options) ?? true];
  const [from, source = '/'] = [options.get('from'), options.get('source')];
  const { node } = resolveInTree(await sourceTree(from, scope), toLatin1(source));
  if (!node) throw notFound(source, from);
  const entries = [['source', node] as const, ...walkTree(node, undefined, 'source')].filter(([, one]) => !one.device);
  return {
    input: hashCacheKey(entries.map(([path, one]) => [path, fileCacheIdentity(one)])),
    files: { target, node },
    async open(users) {
      const directory = scope.build.cache.newScratch();
      const failure = await unpackEntries(entries, directory, users);
      if (failure !== undefined) throw instructionError(`failed to copy ${source}: ${failure}`);
      return [{ type: 'bind', source: join(directory, 'source'), target, isReadOnly }];
    },
  };
}

/** Writes files into a directory, with their owners or the records of them. Returns the reason for a failure. */
async function unpackEntries(entries: readonly TreeEntry[], target: string, users: UserNamespace) {
  const withRecord = ([path, one]: TreeEntry): TreeEntry => [
    path,
    { ...one, records: [...withOwnerRecord(one.records ?? [], one)] },
  ];
  return (await untar(writeEntries(users.hasOtherUsers ? entries : entries.map(withRecord)), { target, users }))
    .failure;
}

function planCache(options: Options, scope: Scope): PlannedMount {
  const [target, isReadOnly] = [targetOf(options, scope), readOnlyOf(options) ?? false];
  const { mode, uid, gid } = permissionsOf(options, '755');
  const sharing = options.get('sharing') ?? 'shared';
  if (!['shared', 'private', 'locked'].includes(sharing))
    throw instructionError('sharing must be shared, private or locked');
  const directory = scope.build.cache.mountDirectory([options.get('id') ?? target, mode, uid, gid]);
  return {
    lock: sharing === 'shared' ? undefined : directory,
    async open(users) {
      const source = join(directory, users.id);
      if (!existsSync(source)) {
        mkdirSync(directory, { recursive: true, mode: 0o700 });
        const node = newDirectory({ mode, uid, gid, mtime: Math.floor(scope.build.clock.wallMs() / 1000) });
        const failure = await unpackEntries([[users.id, node]], directory, users);
        if (failure !== undefined) throw instructionError(`failed to create the cache for ${target}: ${failure}`);
      }
      return [{ type: 'bind', source, target, isReadOnly }];
    },
  };
}

function planSecret(options: Options, scope: Scope): PlannedMount {
  const id = options.get('id') ?? options.get('source') ?? posix.basename(options.get('target') ?? '');
  if (id === '') throw instructionError('--mount=type=secret needs an id');
  const permissions = permissionsOf(options, '400');
  const bytes = scope.build.secrets.get(id);
  if (!bytes && parseBoolean('required', options.get('required') ?? 'false'))
    throw instructionError(`secret ${id}: not found; give it with --secret id=${id},src=FILE`);
  if (!bytes) return { input: 'absent', open: () => [] };
  const variable = options.get('env');
  const target = options.has('target') ? targetOf(options, scope) : `/run/secrets/${posix.basename(id)}`;
  return {
    environment: variable === undefined ? [] : [[variable, Buffer.from(bytes).toString()]],
    open: () =>
      variable === undefined || options.has('target') ? [{ type: 'file', target, bytes, ...permissions }] : [],
  };
}

/** No build is given an SSH agent, so the step runs as in `docker build` without `--ssh`. */
function planSsh(options: Options): PlannedMount {
  if (parseBoolean('required', options.get('required') ?? 'false'))
    throw instructionError('forwarding an SSH agent is not supported: pass a key with --mount=type=secret');
  return { open: () => [] };
}

function planTmpfs(options: Options, scope: Scope): PlannedMount {
  const [target, given] = [targetOf(options, scope), options.get('size')];
  const size = given === undefined ? undefined : /^(\d+[kmg]?)i?b?$/i.exec(given)?.[1];
  if (given !== undefined && size === undefined)
    throw instructionError(`size must be a size such as 64m, not "${given}"`);
  return { open: () => [{ type: 'tmpfs', target, size }] };
}

/** Locks a cache mount's directory, waiting until no other build uses it. Returns a function that releases the lock. */
export async function lockMount(directory: string, { clock, signal }: Build): Promise<EndStep> {
  const retries = (error: unknown): boolean => errorCodeOf(error) === 'DATA_DIR_IN_USE';
  return await retry(() => lockDirectory(directory).release, { clock, signal, backoff: lockPollMs, retries });
}
