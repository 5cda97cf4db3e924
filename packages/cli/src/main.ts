/**
 * The `flotilla` command. A daemon's process loads that daemon and nothing else, so daemons are dispatched before the
 * code of the interactive commands is loaded.
 */
import { describeOptions } from '@flotilla/base';
import { saveCodeCache } from '@flotilla/cluster/code-cache';
import { type DaemonCommand, daemons, runDaemon } from '@flotilla/cluster/daemon';
import { preventExitDeadlock } from './exit-deadlock.ts';
import { withHelpFlagLast } from './help-requests.ts';
import { explainsItself } from './terminal/failure-text.ts';

const envtest: DaemonCommand = {
  kind: 'envtest',
  summary: 'print the directory of the envtest binaries; with flags, act as its kube-apiserver',
  load: async () => (await import('@flotilla/sdk/envtest')).envtest,
};

async function main(): Promise<number> {
  const args = withHelpFlagLast(process.argv.slice(2));
  const [word, ...rest] = args;
  const wantsHelp = rest.includes('--help') || rest.includes('-h');
  if (word === 'brain' && (rest[0] === 'restore' || rest[0] === 'snapshot')) {
    const commands = await import('./brain/brain.ts');
    process.stdout.write(
      `${wantsHelp ? commands.describeSubcommand(rest[0]) : await commands[rest[0]](rest.slice(1))}\n`,
    );
    return 0;
  }
  // With flags, `envtest` is the kube-apiserver that envtest starts.
  const daemon = word === 'envtest' && rest.length > 0 ? envtest : daemons.find(({ kind }) => kind === word);
  if (daemon) return wantsHelp ? printHelp(daemon) : runDaemon(daemon.kind, await daemon.load(), rest);
  // A host's supervisor passes these words to children of its own.
  if ((word === 'control-plane' || word === 'agent') && process.send) {
    const { processGroup } = await import('@flotilla/machines/process-group');
    return runDaemon(word, processGroup(word), rest);
  }
  // `startCluster` passes this word to a child of its own; people can't use it.
  if (word === 'real-cluster' && process.send) {
    const { runRealCluster } = await import('@flotilla/sdk/real-cluster');
    return runRealCluster(rest.join(' '));
  }
  // `flotilla chaos` passes this word to a child of its own.
  if (word === 'chaos-guard' && process.send) return (await import('./chaos/guard.ts')).runGuard();
  const { runProgram } = await import('./run-program.ts');
  const code = await runProgram([...process.argv.slice(0, 2), ...args]);
  // `up` saves its code cache when the cluster is ready. With `--detach` another process does, and this one has run little.
  if (code === 0 && word !== 'up') saveCodeCache();
  return code;
}

async function printHelp(command: DaemonCommand): Promise<number> {
  const { flags, envPrefix } = await command.load();
  process.stdout.write(`flotilla ${command.kind}: ${command.summary}\n\n${describeOptions(flags, envPrefix)}`);
  return 0;
}

function fail(error: unknown): void {
  // A daemon's output is its log, and the trace of a bug belongs there.
  if (!explainsItself(error)) throw error;
  process.stderr.write(`flotilla: ${error.message}\n`);
  process.exit(1);
}

preventExitDeadlock();
// Exit without waiting for the event loop to drain: nothing needs the handles that are still open.
main().then((code) => process.exit(code), fail);
