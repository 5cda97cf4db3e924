/** Decides which test files run in which process. */
import { folderOf, isUnitTest } from './suites.ts';

/** The work of one process. */
export interface Job {
  /** A file, a package whose unit tests share the process, `PACKAGE#2` for some of them, or `FILE#2/4` for the second of a file's four parts. */
  readonly name: string;
  readonly files: readonly string[];
  /** The part of the file to run, such as `2/4`. The file reads it with `inThisPart`. */
  readonly part?: string;
}

/** The unit tests that can't share a process, because they change or measure it as a whole. */
export const ownProcess: readonly string[] = [
  // When tap removes a `testdir`, it leaves the working directory that the other tests of the CLI depend on.
  'packages/cli/test/compose/lifecycle.test.ts',
  'packages/cli/test/terminal/waits.test.ts',
  // After `seteuid`, other processes need CAP_SYS_PTRACE to open this one's pipes, and a container's root lacks it.
  'packages/node/kubelet/test/volume/unreadable-files.test.ts',
  // The module under test replaces `net.Server.prototype.listen`.
  'packages/node/runtime/test/process/bind-pod-address.test.ts',
];

/** The files that take more than 25 minutes at full size run in parts, so that `make test-long` can resume sooner. */
export const partCounts: Readonly<Record<string, number>> = {
  'test/chaos/cluster/chaos.long.test.ts': 4,
  'test/differential/swap/swap.long.test.ts': 3,
};

/** The packages whose unit tests would take too long in one process, with the most files that share a process. */
const maxSharingFiles: Readonly<Record<string, number>> = {
  'packages/control-plane/apiserver': 25,
  'packages/state-store/store-server': 25,
};

function splitPackage(job: Job): readonly Job[] {
  const length = Math.ceil(job.files.length / (maxSharingFiles[job.name] ?? job.files.length));
  if (length === 1) return [job];
  const filesOf = (part: number): readonly string[] => job.files.filter((_, index) => index % length === part);
  return Array.from({ length }, (_, part) => ({ name: `${job.name}#${part + 1}`, files: filesOf(part) }));
}

/** Returns one job for the unit tests of each package, or a few for a large package, and one for each other file. */
export function groupIntoJobs(files: readonly string[]): readonly Job[] {
  const nameOf = (file: string): string => (isUnitTest(file) && !ownProcess.includes(file) ? folderOf(file) : file);
  const names = files.map(nameOf);
  return [...new Set(names)].flatMap((name) =>
    splitPackage({ name, files: files.filter((_, index) => names[index] === name) }),
  );
}

/** Returns the jobs of a file in `make test-long`: one for each part, or one for the whole file. */
export function splitIntoParts(file: string): readonly Job[] {
  const length = partCounts[file];
  if (length === undefined) return [{ name: file, files: [file] }];
  const parts = Array.from({ length }, (_, i) => `${i + 1}/${length}`);
  return parts.map((part) => ({ name: `${file}#${part}`, files: [file], part }));
}
