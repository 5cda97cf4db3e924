/**
 * The entry point of the `flotilla` command. It dispatches to daemons before it loads the code of the interactive
 * commands, so that a daemon's process loads only that daemon.
 */
import { describeOptions, explainsItself } from '@flotilla/base';
import { preventExitDeadlock, saveCodeCache } from '@flotilla/base/program';
import { type DaemonCommand, daemons, runDaemon } from '@flotilla/base/daemon';
import { withHelpFlagLast } from './help-requests.ts';

const envtest: DaemonCommand = {
  kind: 'envtest',
  summary: "print the directory of the envtest binaries; with flags, run as envtest's kube-apiserver",
  load: async () => (await import('@flotilla/sdk/envtest')).envtest,
};

async function main(): Promise<number> {
  const args = withHelpFlagLast(process.argv.slice(2));
  const [word, ...rest] = args;
  const wantsHelp = rest.includes('--help') || rest.includes('-h');
  if (
    word === 'store' &&
    (rest[0] === 'restore' || rest[0] === 'recover' || rest[0] === 'snapshot' || rest[0] === 'convert')
  ) {
    const commands = await import('../../state-store/store-server/dist/daemon/subcommands.js');
    process.stdout.write(
      `${wantsHelp ? commands.describeSubcommand(rest[0]) : await commands[rest[0]](rest.slice(1))}\n`,
    );
    return 0;
  }
  // When `flotilla envtest` has flags, it acts as the kube-apiserver binary that controller-runtime's envtest starts.
  const daemon = word === 'envtest' && rest.length > 0 ? envtest : daemons.find(({ kind }) => kind === word);
  if (daemon) return wantsHelp ? printHelp(daemon) : runDaemon(daemon.kind, await daemon.load(), rest);
  // `control-plane` and `agent` are internal commands that a machine's supervisor runs as child processes, with an IPC
  // channel.
  if ((word === 'control-plane' || word === 'agent') && process.send) {
    const { processGroup } = await import('@flotilla/machines/process-group');
    return runDaemon(word, processGroup(word), rest);
  }
  // `real-cluster` is an internal command that the SDK's `startCluster` runs as a child process. It needs an IPC
  // channel, so users cannot run it.
  if (word === 'real-cluster' && process.send) {
    const { runRealCluster } = await import('@flotilla/sdk/real-cluster');
    return runRealCluster(rest.join(' '));
  }
  // `chaos-guard` is an internal command that `flotilla chaos` runs as a child process.
  if (word === 'chaos-guard' && process.send) return (await import('./chaos/guard.ts')).runGuard();
  const { runProgram } = await import('./run-program.ts');
  const code = await runProgram([...process.argv.slice(0, 2), ...args]);
  // Do not save the V8 code cache for `up` here. `up` saves the cache itself when the cluster is ready. With
  // `--detach`, the background process saves it, and this process has run too little code to produce a useful cache.
  if (code === 0 && word !== 'up') saveCodeCache();
  return code;
}

async function printHelp(command: DaemonCommand): Promise<number> {
  const { flags, envPrefix } = await command.load();
  process.stdout.write(`flotilla ${command.kind}: ${command.summary}\n\n${describeOptions(flags, envPrefix)}`);
  return 0;
}

function fail(error: unknown): void {
  // Rethrow unexpected errors so that Node prints the stack trace, which belongs in a daemon's log.
  if (!explainsItself(error)) throw error;
  process.stderr.write(`flotilla: ${error.message}\n`);
  process.exit(1);
}

preventExitDeadlock();
// Exit without waiting for the event loop to drain: nothing needs the handles that are still open.
main().then((code) => process.exit(code), fail);
