/**
 * Records the Compose projects whose volumes are in a cluster outside the user's state directory: a remote cluster, this
 * machine's, or one in a `--state-dir`, whose disk may be unplugged. A command that can't see such a cluster would
 * otherwise start the project in another one, with empty volumes.
 */
import { createHash } from 'node:crypto';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { anyText, openRecord, optional } from '@flotilla/base/schema';
import { makeDirectory, stateHome } from '@flotilla/cluster';
import type { ComposeRecord } from '../state/compose-records.ts';
import { directoryFingerprint, entriesIn } from '../state/project-records.ts';
import { readRecord, writeRecord } from '../state/records.ts';

export interface OutsideProject extends Omit<ComposeRecord, 'volumes'> {
  /** The absolute path of the kubeconfig, which identifies the cluster. */
  readonly kubeconfig: string;
  /** The flags that select the cluster, quoted for a shell. */
  readonly flags: string;
}

const schema = openRecord<OutsideProject>({
  name: anyText,
  directory: anyText,
  fingerprint: optional(anyText),
  kubeconfig: anyText,
  flags: anyText,
});

const recordsDirectory = (): string => join(stateHome(), 'outside-projects');

function recordFile({ name, directory, kubeconfig }: OutsideProject): string {
  const key = createHash('sha256').update([name, directory, kubeconfig].join('\0')).digest('hex').slice(0, 16);
  return join(recordsDirectory(), `${key}.json`);
}

/** @throws OperatingError `STATE_BROKEN` if a record is damaged */
export function readOutsideProjects(): readonly OutsideProject[] {
  return entriesIn(recordsDirectory())
    .filter((name) => /^\w+\.json$/.test(name))
    .flatMap((name) => readRecord(join(recordsDirectory(), name), schema) ?? []);
}

export function recordOutsideProject(project: OutsideProject): void {
  makeDirectory(recordsDirectory());
  writeRecord(recordFile(project), { ...project, fingerprint: directoryFingerprint(project.directory) });
}

/** Removes the records of a cluster's project, or without `name` those of all its projects. */
export function forgetOutsideProjects({
  kubeconfig,
  name,
}: {
  readonly kubeconfig: string;
  readonly name?: string;
}): void {
  for (const one of readOutsideProjects())
    if (one.kubeconfig === kubeconfig && one.name === (name ?? one.name)) rmSync(recordFile(one), { force: true });
}
