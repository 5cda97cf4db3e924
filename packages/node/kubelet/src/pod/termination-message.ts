/**
 * Reads a container's termination message: the contents of the file at `terminationMessagePath`. With the policy
 * `FallbackToLogsOnError`, a failed container that has written no message reports the end of its log instead.
 */
import { chmodSync, closeSync, fstatSync, mkdirSync, openSync, readSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Container, Pod } from '@flotilla/api';
import { tolerate } from '@flotilla/base';
import { type Mount, parseEntry } from '@flotilla/cri';
import { withheldErrorMessage } from './secret-references.ts';
import { findContainer } from './pod-spec.ts';
import { podIdentityOf } from './pod-identity.ts';
import type { ContainerView } from './pod-view.ts';

const fileMaxBytes = 4096;
const logMaxBytes = 2048;
const logMaxLines = 80;
const defaultPath = '/dev/termination-log';

/** Identifies one run (attempt) of a container. */
interface Attempt {
  readonly pod: Pod;
  readonly name: string;
  readonly attempt: number;
}

/** Returns the directory that contains the termination logs of all attempts of a container. */
export function terminationLogDirectory(podsDirectory: string, pod: Pod, name: string): string {
  return join(podsDirectory, podIdentityOf(pod).uid, 'containers', name);
}

function fileOf(podsDirectory: string, { pod, name, attempt }: Attempt): string {
  return join(terminationLogDirectory(podsDirectory, pod, name), String(attempt));
}

/**
 * Creates an empty termination log, and returns its mount at the container's `terminationMessagePath`. The file is
 * writable by every user in the container.
 */
export function terminationMount(podsDirectory: string, container: Container, of: Omit<Attempt, 'name'>): Mount {
  const path = fileOf(podsDirectory, { ...of, name: container.name });
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, '');
  chmodSync(path, 0o666);
  return { container_path: container.terminationMessagePath || defaultPath, host_path: path, readonly: false };
}

/**
 * Adds the termination message to the view of an exited container. If the runtime has reported a message too, that
 * message comes first.
 */
export function withTerminationMessage(podsDirectory: string, pod: Pod, view: ContainerView): ContainerView {
  if (view.state !== 'CONTAINER_EXITED') return view;
  const container = findContainer(pod, view.name);
  const policy = container?.terminationMessagePolicy;
  const written = endOf(fileOf(podsDirectory, { pod, ...view }), fileMaxBytes).toString();
  const mayUseLog = written === '' && policy === 'FallbackToLogsOnError' && view.exitCode !== 0;
  const message = mayUseLog ? endOfLog(view.logPath) : written;
  const withheld = container && view.reason === 'StartError' ? withheldErrorMessage(container) : undefined;
  return { ...view, message: [withheld ?? view.message, message].filter((text) => text !== '').join(': ') };
}

function endOfLog(path: string): string {
  // Read more than `logMaxBytes`, because each log entry has a timestamp and other fields before its text.
  const lines = endOf(path, 4 * logMaxBytes)
    .toString('latin1')
    .split('\n')
    .slice(-logMaxLines - 1);
  const texts = lines.flatMap((line) => {
    const entry = parseEntry(Buffer.from(line, 'latin1'));
    return entry ? [entry.text, Buffer.from(entry.full ? '\n' : '')] : [];
  });
  return Buffer.concat(texts).subarray(-logMaxBytes).toString();
}

function endOf(path: string, maxBytes: number): Buffer {
  // EACCES is possible because the container can remove all permissions from its termination log.
  const fd = tolerate(['ENOENT', 'EACCES'], () => openSync(path, 'r'));
  if (fd === undefined) return Buffer.alloc(0);
  try {
    const { size } = fstatSync(fd);
    const bytes = Buffer.alloc(Math.min(size, maxBytes));
    return bytes.subarray(0, readSync(fd, bytes, 0, bytes.length, size - bytes.length));
  } finally {
    closeSync(fd);
  }
}
