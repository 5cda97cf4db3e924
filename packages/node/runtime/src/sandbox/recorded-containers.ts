/** Reads the containers of the sandbox and process runtimes from their records, while another process has the runtime open. */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { isRecord } from '@flotilla/base';
import { isRunning, parseSignal, readJson } from '@flotilla/linux';
import type { ContainerRecord, SandboxRecord } from '../process/container-record.ts';
import { signalUnsandboxed } from '../process/machine.ts';
import { signalSandboxed } from './isolation.ts';

export interface RecordedContainer {
  readonly podUid: string;
  /** The container's name in its pod. */
  readonly name: string;
  isRunning(): boolean;
  /** Sends the container its stop signal, which is SIGTERM unless its image or its spec names another. */
  sendStopSignal(): void;
}

/**
 * Returns the containers that are recorded as running. It changes no file.
 * @param directory the runtime's state directory
 */
export function listRecordedContainers(directory: string): readonly RecordedContainer[] {
  const containers = join(directory, 'containers');
  return (existsSync(containers) ? readdirSync(containers) : []).flatMap((id) => {
    const record = readRecord<ContainerRecord>(join(containers, id));
    const pod = record && readRecord<SandboxRecord>(join(directory, 'sandboxes', record.sandboxId));
    if (!pod || record.phase.state !== 'running') return [];
    const leader = record.phase.process;
    const signal = existsSync(join(containers, id, 'sandbox')) ? signalSandboxed : signalUnsandboxed;
    return {
      podUid: pod.config.metadata.uid,
      name: record.config.metadata.name,
      isRunning: () => isRunning(leader),
      sendStopSignal() {
        if (isRunning(leader)) signal(leader, parseSignal(record.config.stop_signal ?? 'SIGTERM'), pod);
      },
    };
  });
}

const readRecord = <T>(directory: string): T | undefined =>
  readJson(join(directory, 'record.json'), (value): value is T => isRecord(value));
