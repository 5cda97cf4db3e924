/**
 * Tests which features the file system of a state directory or an image store supports. A home directory may be on NFS,
 * eCryptfs, a Windows drive or a FUSE mount. Without this test, a missing feature would surface much later as an errno
 * in some log.
 */
import {
  accessSync,
  chmodSync,
  constants,
  existsSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  realpathSync,
  renameSync,
  rmdirSync,
  statSync,
  statfsSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { makeDirectory } from '@flotilla/cluster';
import {
  hasSubordinateIds,
  hasUserNamespaces,
  isInstalled,
  listenPrivately,
  unshareCommand,
  removeTree,
  toolEnvironment,
} from '@flotilla/linux';
import { type Finding, findingOfLack } from './finding.ts';

interface Feature {
  /** The feature's name, which completes the message "the file system lacks …". */
  readonly name: string;
  /**
   * True if `test` has to start a program. The test is then skipped on file system types that are known to support the
   * feature.
   */
  readonly isSlow?: boolean;
  /**
   * Tests the feature in a temporary directory that contains one file, named `file`. Returns false or throws if the
   * feature is missing.
   */
  readonly test: (directory: string, file: string) => boolean | void | Promise<boolean | void>;
}

/** The `statfs` magic numbers of the file systems that are known to support all features: ext4, XFS, Btrfs and F2FS. */
const completeFileSystems = new Set([0xef53, 0x58465342, 0x9123683e, 0xf2f52010]);
const isLinux = (): boolean => process.platform === 'linux';
const modeOf = (path: string): number => statSync(path).mode & 0o777;

async function succeeds(cwd: string, ...argv: readonly string[]): Promise<boolean> {
  return (await runProgram(argv, { cwd, env: toolEnvironment() })).code === 0;
}

/** The file system features without which a cluster cannot run. */
const essentialFeatures: readonly Feature[] = [
  {
    name: "owners and permissions, which protect the cluster's keys",
    test: (_, file) =>
      statSync(file).uid === process.geteuid?.() &&
      [0o600, 0o755].every((mode) => {
        chmodSync(file, mode);
        return modeOf(file) === mode;
      }),
  },
  {
    name: 'symbolic links',
    test(directory) {
      symlinkSync('file', join(directory, 'link'));
      readFileSync(join(directory, 'link'));
    },
  },
  {
    name: 'atomic renames',
    test(directory, file) {
      writeFileSync(join(directory, 'next'), '');
      renameSync(join(directory, 'next'), file);
    },
  },
  { name: 'Unix sockets', test: async (directory) => (await listenPrivately(join(directory, 's'), () => undefined))() },
  { name: 'named pipes', isSlow: true, test: (directory) => succeeds(directory, 'mkfifo', 'pipe') },
  {
    name: 'file locks',
    isSlow: true,
    test: (directory) => !isInstalled('flock') || succeeds(directory, 'flock', 'file', 'true'),
  },
];

/**
 * A shell script that tests overlayfs. It replaces a directory of the lower layer, which exercises everything that
 * overlayfs needs from the underlying file system.
 */
const overlayTest = `mkdir lower lower/old upper work root
trap 'chmod -R u+rwx work' EXIT
mount -t overlay -o userxattr,lowerdir=lower,upperdir=upper,workdir=work overlay root
rmdir root/old; mkdir root/old; umount root`;

const optionalFeatures: readonly (Feature & { readonly cost: string })[] = [
  {
    name: 'the right to execute programs (it is mounted noexec)',
    cost: "Pods can't run programs from their volumes.",
    test(_, file) {
      chmodSync(file, 0o755);
      accessSync(file, constants.X_OK);
    },
  },
  {
    name: 'the usual modes of new files (a default ACL overrides them)',
    cost: 'Pods that do not run as root may be unable to read their files; `setfacl -Rk` removes that ACL.',
    test(directory) {
      mkdirSync(join(directory, 'open'));
      return (modeOf(join(directory, 'open')) & 0o055) === 0o055;
    },
  },
  {
    name: 'hard links',
    cost: "Images that have hard links can't be unpacked.",
    test: (directory, file) => linkSync(file, join(directory, 'second')),
  },
  {
    name: 'case-sensitive names',
    cost: 'Files of images and volumes whose names differ only in case overwrite each other.',
    test: (directory) => !isLinux() || !existsSync(join(directory, 'FILE')),
  },
  {
    name: 'names of 255 bytes',
    cost: "Pods with long names, and images with long file names, can't start.",
    test: (directory) => writeFileSync(join(directory, 'n'.repeat(255)), ''),
  },
  {
    name: 'support for overlayfs',
    cost: 'Each container gets a copy of its image, which takes time and space, and builds may fail at RUN.',
    isSlow: true,
    test: (directory) =>
      !hasUserNamespaces() || succeeds(directory, 'unshare', '--map-root-user', '--mount', 'sh', '-ec', overlayTest),
  },
  {
    name: 'files of subordinate ids',
    cost: "Images and volumes with files of other users than root can't be used.",
    isSlow: true,
    test: (directory) => !hasSubordinateIds() || succeeds(directory, ...unshareCommand(), 'chown', '1:1', 'file'),
  },
];

/** Matches the errors of a full disk or an exceeded quota. Such an error does not mean that a feature is missing. */
const fullDisk = /\b(?:ENOSPC|EDQUOT)\b|error -122\b/;

/** Returns the missing features. Returns undefined if no file can be created. */
async function findMissing<T extends Feature>(
  parent: string,
  features: readonly T[],
): Promise<readonly T[] | undefined> {
  let directory: string | undefined;
  try {
    directory = mkdtempSync(join(parent, '.probe-'));
    const file = join(directory, 'file');
    writeFileSync(file, 'x');
    const runsSlowTests = isLinux() && !completeFileSystems.has(statfsSync(directory).type);
    const missing: T[] = [];
    for (const feature of features.filter(({ isSlow }) => runsSlowTests || !isSlow))
      if (await isMissing(feature, { directory, file })) missing.push(feature);
    return missing;
  } catch {
    // Only creating the temporary directory or its file can throw here, because `isMissing` catches the errors of the
    // feature checks.
    return undefined;
  } finally {
    if (directory !== undefined) await removeTree(directory);
  }
}

async function isMissing({ test }: Feature, { directory, file }: Readonly<Record<'directory' | 'file', string>>) {
  try {
    return (await test(directory, file)) === false;
  } catch (error) {
    // oxlint-disable-next-line mechanisms/no-error-text -- Node.js has no code for EDQUOT, and outside programs give only text
    return !fullDisk.test(errorMessageOf(error));
  }
}

interface StateUse {
  readonly mayUseSandbox: boolean;
  /** The advice on how to choose another directory, for the error message. Default: the advice for `flotilla up`. */
  readonly remedy?: string;
}

/**
 * Checks that the file system at `root` can hold a cluster's state. It may create the parents of `root`, but removes
 * `root` itself again if it was new.
 * @throws OperatingError `STATE_UNUSABLE` if the directory is not writable or its file system lacks an essential
 *   feature
 */
export async function requireUsableFileSystem(
  root: string,
  { mayUseSandbox, remedy = 'set XDG_STATE_HOME to another directory, or give --state-dir' }: StateUse,
): Promise<void> {
  const refuse = (reason: string, cause?: unknown): OperatingError =>
    new OperatingError('STATE_UNUSABLE', `the state can't be kept in ${root} ${reason}: ${remedy}`, { cause });
  const isNew = !existsSync(root);
  try {
    // Do not test a directory that another user owns, because that user could replace the test files with symlinks. The
    // cluster's start rejects such a directory anyway.
    if ([dirname(root), root].some(belongsToOtherUser)) return;
    makeDirectory(root);
    accessSync(root, constants.W_OK);
  } catch (cause) {
    throw refuse(`(${errorMessageOf(cause)})`, cause);
  }
  const isHidden = mayUseSandbox && isLinux() && realpathSync(root).startsWith('/run/');
  // If no test file can be created, assume that nothing is missing, so that a full disk does not prevent a restart.
  const missing = (await findMissing(root, essentialFeatures)) ?? [];
  if (isNew && readdirSync(root).length === 0) rmdirSync(root);
  if (isHidden) throw refuse("because the cluster's nodes have a /run of their own");
  if (missing.length > 0) throw refuse(`because its file system lacks ${missing.map(({ name }) => name).join('; ')}`);
}

function belongsToOtherUser(path: string): boolean {
  return ![undefined, 0, process.getuid?.()].includes(statSync(path, { throwIfNoEntry: false })?.uid);
}

/**
 * Returns a finding that lists the features missing from the file system of an existing directory.
 * @param variables the environment variables with which the user can relocate the data in that directory
 */
export async function checkFileSystem(directory: string, variables: readonly string[]): Promise<Finding> {
  const essential = essentialFeatures.map((feature) => ({ ...feature, cost: "A cluster can't keep its files there." }));
  const missing = await findMissing(directory, [...essential, ...optionalFeatures]);
  if (!missing) return { found: `not tried, because no file can be created in ${directory}` };
  if (missing.length === 0) return { found: `the file system of ${directory} lacks nothing` };
  const found = `the file system of ${directory} lacks ${missing.map(({ name }) => name).join('; ')}`;
  const assignments = variables.map((name) => `${name}=DIRECTORY`).join(' ');
  return findingOfLack(found, [...new Set(missing.map(({ cost }) => cost))].join(' '), [
    `export ${assignments}    # on a local file system such as ext4; it begins empty`,
  ]);
}
