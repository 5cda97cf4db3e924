/**
 * Starts chaos rounds in which each member has its own network namespace. Such a round runs in a child process that
 * also has its own namespace. Needs root and iproute2.
 */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { markHandled } from '@flotilla/base';
import type { RoundOptions, RoundReport } from './round.ts';

const program = fileURLToPath(new URL('namespace-round.js', import.meta.url));
/**
 * A shell command that tries every networking feature that a round of the chaos test needs. It runs in a throwaway
 * network namespace, where it cannot affect the host.
 */
const trial =
  'ip link add flotilla0 type bridge && ip link add one type veth peer name other && tc qdisc show && nsenter --version';

/** Returns the reason why this machine cannot run a round in network namespaces, or undefined if it can. */
export function namespacesMissing(): string | undefined {
  if (process.getuid?.() !== 0) return 'network namespaces need root';
  const { status, stderr, error } = spawnSync('unshare', ['--net', 'sh', '-c', trial], { encoding: 'utf8' });
  return status === 0 ? undefined : `no network namespaces: ${error?.message ?? stderr.trim()}`;
}

/**
 * The messages that the round's process sends to its parent: `begun` when the network is set up, and `done` with the
 * round's report.
 */
export type NamespaceNews =
  | { readonly kind: 'begun'; readonly hasNetem: boolean }
  | { readonly kind: 'done'; readonly report: RoundReport };

/** A handle for a chaos round that is running in a child process. */
export interface NamespaceRound {
  readonly begun: Promise<{ readonly hasNetem: boolean }>;
  readonly done: Promise<RoundReport>;
  /** Resolves when the round's process has exited and its directory has been removed. */
  readonly ended: Promise<void>;
  readonly pid: number;
  /** Sends SIGTERM, on which the round's process stops its members and exits. */
  stop(): void;
  kill(): void;
}

export function startNamespaceRound(options: RoundOptions): NamespaceRound {
  // The process also gets its own mount namespace, so that its mounts disappear when it exits.
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-chaos-namespaces-'));
  const argument = JSON.stringify({ keepIn: tmpdir(), ...options });
  const child = spawn('unshare', ['--net', '--mount', process.execPath, program, argument], {
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    serialization: 'advanced',
    env: { ...process.env, TMPDIR: directory },
  });
  const words: string[] = [];
  child.stderr?.setEncoding('utf8').on('data', (text: string) => words.push(text));
  const exited = once(child, 'exit').then(async (how) => {
    await clean(directory);
    return how as [code: number | null, signal: NodeJS.Signals | null];
  });
  const told = <Kind extends NamespaceNews['kind']>(kind: Kind): Promise<Extract<NamespaceNews, { kind: Kind }>> =>
    new Promise((resolve, reject) => {
      child.on('message', (news: NamespaceNews) => {
        if (news.kind === kind) resolve(news as Extract<NamespaceNews, { kind: Kind }>);
      });
      void exited.then(([code, signal]) =>
        reject(new Error(`a round ended with ${code ?? signal ?? 'nothing'}: ${words.join('')}`)),
      );
    });
  const [begun, done] = [told('begun'), told('done').then(({ report }) => report)];
  for (const one of [begun, done]) markHandled(one);
  const ended = exited.then(() => undefined);
  return {
    begun,
    done,
    ended,
    pid: child.pid ?? 0,
    stop: () => void child.kill('SIGTERM'),
    kill: () => void child.kill('SIGKILL'),
  };
}

/**
 * Removes a round's directory. It retries because the members exit shortly after the process that started them, and may
 * still be writing.
 */
async function clean(directory: string): Promise<void> {
  await rm(directory, { recursive: true, force: true, maxRetries: 20, retryDelay: 100 });
}
