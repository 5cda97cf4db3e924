/**
 * The `flotilla` command. A component's process loads that component and nothing else, so components are dispatched
 * before the code of the interactive commands is loaded.
 */
import { isComponentName } from './components/component.ts';
import { runComponent } from './components/run-component.ts';
import { explainsItself } from './failure-text.ts';
import { keepCompiledCode } from './kept-code.ts';

async function main(): Promise<number> {
  const [word, ...rest] = process.argv.slice(2);
  if (isComponentName(word)) return runComponent(word, rest);
  // `startCluster` gives this word to a child of its own; people can't type it.
  if (word === 'real-cluster' && process.send) {
    const { runRealCluster } = await import('./embedded/real-cluster.ts');
    return runRealCluster(Number(rest[0]));
  }
  const { runProgram } = await import('./commands/run-program.ts');
  const code = await runProgram(process.argv);
  // `up` saves its compiled code when the cluster is ready. With `--detach` another process does that, and this one has
  // run little.
  if (code === 0 && word !== 'up') keepCompiledCode();
  return code;
}

function fail(error: unknown): void {
  // A component's output is its log, and the trace of a bug belongs there.
  if (!explainsItself(error)) throw error;
  process.stderr.write(`flotilla: ${error.message}\n`);
  process.exit(1);
}

// Exit without waiting for the event loop to drain: nothing needs the handles that are still open.
main().then((code) => process.exit(code), fail);
