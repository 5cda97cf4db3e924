/**
 * Boots a QEMU virtual machine (a guest) with Debian's kernel and systemd. Tests use it for features that CI's kernel
 * lacks: cgroup v2 controllers, SCTP and arm64.
 *
 * The amd64 guest uses this machine's file system as its root, so it has the same containerd, runc and Perl. The arm64
 * guest has its own small root. Both can read the repository, and all their changes are discarded when they stop.
 * Guests are emulated, and Node.js runs about 30 times slower in them, so tests run everything that does not depend on
 * the kernel outside the guest.
 *
 * The guest's root shell requires no password. For that reason, a guest boots only in a network namespace that has no
 * route to other machines.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { extendWaits } from '@flotilla/base/test/support/until';
import type { Teardown } from '../../support/cluster.ts';
import { nodeBinaryPath } from '../../support/tools.ts';
import { root as repository } from '../../support/runner/suites.ts';
import { programPath } from '../../support/programs.ts';

type Architecture = 'amd64' | 'arm64';

/** The address at which the guest reaches this machine. Connections to it arrive at the test's loopback interface. */
export const hostAddress = '198.18.0.1';
export const guestAddress = '198.18.0.2';
const shellPort = 2222;

/**
 * The timeout of `until` in tests with a guest, in milliseconds. On a busy machine, an emulated kubelet can take
 * minutes to start a few pods.
 */
const maxWaitMs = 20 * 60_000;

interface GuestCommand {
  /** Resolves to the command's exit status. Rejects if the guest stops first. */
  readonly exited: Promise<number>;
  /** Returns the command's combined stdout and stderr so far. */
  output(): string;
}

export interface Guest {
  /** The path of Node 24 for the guest's architecture. */
  readonly node: string;
  /** Starts a bash script as root. */
  start(script: string, onOutput?: (text: string) => void): GuestCommand;
  /** Runs a bash script as root, and returns its output. Throws as soon as one of its commands fails. */
  run(script: string): Promise<string>;
  /** Copies a file or a directory of this machine to the same path in the guest. */
  copyIn(path: string): Promise<void>;
  /** Makes a server on the test's loopback, such as `127.0.0.1:5000`, answer at the same address in the guest. */
  forwardPort(address: string): Promise<void>;
}

/** Quotes the words of a command for bash. */
export function shellWords(words: readonly string[]): string {
  return words.map((word) => `'${word.replaceAll("'", `'\\''`)}'`).join(' ');
}

/** Returns the value of tap's `skip`: false if this machine can boot guests, once their tools are built. */
export function guestsUnsupported(): string | false {
  const isSupported = process.getuid?.() === 0 && process.arch === 'x64' && existsSync('/lib/systemd/systemd');
  return !isSupported && 'guests need root on Debian for amd64, with the package systemd';
}

function describeMachine(architecture: Architecture) {
  // KVM is not used even where it exists, because a guest with KVM never finished booting inside a virtual machine.
  const emulation = ['-accel', 'tcg,tb-size=512'];
  if (architecture === 'arm64') {
    const root = programPath('debian-root-arm64');
    return {
      command: ['qemu-system-aarch64', '-machine', 'virt', ...emulation, '-cpu', 'cortex-a72'],
      variables: { KERNEL: root, ROOT: root, CONSOLE: 'ttyAMA0' },
      node: join(programPath('node-arm64'), 'bin/node'),
    };
  }
  return {
    command: ['qemu-system-x86_64', ...emulation, '-cpu', 'Westmere'],
    variables: { KERNEL: programPath('debian-kernel-amd64'), ROOT: '/', CONSOLE: 'ttyS0' },
    node: nodeBinaryPath('24'),
  };
}

/**
 * Boots a guest with one CPU, which is stopped when the test ends. A process can boot only one guest. This also extends
 * the timeout of all later `until` calls in the process.
 * @throws Error if the network namespace has a route, or if the guest fails to boot. In the second case the message
 *   contains the console output.
 */
export async function bootGuest(t: Teardown, architecture: Architecture): Promise<Guest> {
  if (readFileSync('/proc/net/route', 'utf8').trim().includes('\n'))
    throw new Error('a guest needs a network namespace of its own: use the test runner, or `unshare --net`');
  extendWaits(maxWaitMs);
  const { command, variables, node } = describeMachine(architecture);
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-guest-'));
  const env = {
    ...process.env,
    ...variables,
    QEMU: programPath('debian-qemu'),
    SHARED: [repository, ...(node.startsWith(repository) ? [] : [dirname(node)])].join('\n'),
    HOST_ADDRESS: hostAddress,
    GUEST_ADDRESS: guestAddress,
    SHELL_PORT: String(shellPort),
  };
  const script = join(repository, 'test/e2e/guests/boot.sh');
  const qemu = spawn('setpriv', ['--pdeathsig', 'KILL', 'bash', script, ...command], {
    cwd: directory,
    env,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const ended = new AbortController();
  const exited = once(qemu, 'close');
  t.teardown(async () => {
    qemu.kill('SIGKILL');
    await exited;
    rmSync(directory, { recursive: true });
  });
  let printed = '';
  await new Promise<void>((resolve, reject) => {
    qemu.stdout.setEncoding('utf8').on('data', (text: string) => {
      printed += text;
      if (printed.includes('the guest is ready')) resolve();
    });
    const giveUp = (): void => reject(new Error(`the guest did not boot in time; its console says:\n${printed}`));
    setTimeout(giveUp, maxWaitMs).unref();
    qemu.once('close', () => {
      const error = new Error(`the guest has ended; its console says:\n${printed}`);
      ended.abort(error);
      reject(error);
    });
  });
  return connectToGuest(node, ended.signal);
}

/**
 * Returns the `Guest` handle for a virtual machine that has booted.
 * @param ended a signal that aborts when QEMU exits. It is needed because the exit does not close the TCP connections
 *   to the guest.
 */
function connectToGuest(node: string, ended: AbortSignal): Guest {
  const start: Guest['start'] = (script, onOutput) => startScript(script, ended, onOutput);
  const run: Guest['run'] = async (script) => {
    const command = start(`set -e\n${script}`);
    const status = await command.exited;
    if (status !== 0) throw new Error(`in the guest, ${script} exited with ${status}:\n${command.output()}`);
    return command.output();
  };
  return {
    node,
    start,
    run,
    async copyIn(path) {
      await run(`cd /machine && ${shellWords(['cp', '--archive', '--parents', `.${path}`, '/'])}`);
    },
    async forwardPort(address) {
      const port = address.slice(address.lastIndexOf(':') + 1);
      await run(`/guest/busybox nc -ll -p ${port} -e /guest/busybox nc ${hostAddress} ${port} &> /dev/null &`);
    },
  };
}

/**
 * Sends a script to the guest's shell. The shell prints a NUL and the exit status after the script's output. This
 * marker is used instead of the end of the connection, because a background process of the script may keep the
 * connection open.
 */
function startScript(script: string, ended: AbortSignal, onOutput?: (text: string) => void): GuestCommand {
  const socket = connect({ host: guestAddress, port: shellPort, signal: ended }).setEncoding('utf8');
  socket.write(`(\n${script}\n) < /dev/null 2>&1; printf '\\0%d\\n' $?; exit\n`);
  let [output, status]: [string, string?] = [''];
  const exited = new Promise<number>((resolve, reject) => {
    socket.on('data', (chunk: string) => {
      const [text = '', rest] = status === undefined ? chunk.split('\0') : ['', status + chunk];
      [output, status] = [output + text, rest];
      onOutput?.(text);
      if (status?.includes('\n') !== true) return;
      resolve(Number.parseInt(status));
      socket.destroy();
    });
    socket.on('error', (error) => reject(ended.aborted ? (ended.reason as Error) : error));
    socket.on('close', () => reject(new Error(`the guest's shell ended before ${script} did:\n${output}`)));
  });
  return { exited, output: () => output };
}
