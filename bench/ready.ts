/**
 * Measures how long `flotilla up` takes until the cluster is ready, first in an empty directory and then again with the
 * state of the first run. Each start yields three figures: the time that the command prints; the wall time since it was
 * spawned, which includes Node.js startup; and the CPU seconds of all its processes, which are least affected by a busy
 * machine.
 *
 * The "no config" rows represent a new user's first run: `npx flotilla up` with the package already installed. The
 * first of these starts has no V8 code cache, and the wall time includes npm's startup.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import { type Teardown, flotillaCommand, runCommand, startCluster } from '#support/cluster.js';
import type { Benchmark } from './benchmark.ts';
import { cpuSecondsBelow } from './proc.ts';
import { Samples } from './samples.ts';
import { withScope } from '#support/scope.js';

interface Start {
  readonly printedSeconds: number;
  readonly wallSeconds: number;
  readonly cpuSeconds: number;
}

/**
 * Watches the output of `flotilla up` for its "ready" line, and records the timings of the start when the line appears.
 */
class StartWatch {
  #spawnedMs = 0;
  #printed = '';
  #start: Start | undefined;

  readonly onSpawn = (): void => {
    this.#spawnedMs = performance.now();
    this.#printed = '';
    this.#start = undefined;
  };

  readonly onPrinted = (text: string): void => {
    this.#printed += text;
    const [, printed] = /^ *([\d.]+) s {2}ready:/m.exec(this.#printed) ?? [];
    if (printed === undefined || this.#start) return;
    const wallSeconds = (performance.now() - this.#spawnedMs) / 1000;
    this.#start = { printedSeconds: Number(printed), wallSeconds, cpuSeconds: cpuSecondsBelow(process.pid) };
  };

  /**
   * Waits for the "ready" line and returns the timings of the most recent start. It has to wait because the line may
   * arrive slightly after the state file already reports the cluster as ready.
   */
  async start(): Promise<Start> {
    await until('flotilla up says that it is ready', () => this.#start !== undefined);
    return this.#start as Start;
  }
}

interface Place {
  readonly cwd: string;
  readonly env: NodeJS.ProcessEnv;
}

/**
 * Creates an empty working directory from which npx can find the `flotilla` command. Returns it with an environment
 * that has fresh temporary and state directories.
 */
function emptyPlace(scope: Teardown): Place {
  const project = mkdtempSync(join(tmpdir(), 'flotilla-ready-'));
  scope.teardown(() => rmSync(project, { recursive: true, force: true }));
  const [cwd, commands] = [join(project, 'empty'), join(project, 'node_modules', '.bin')];
  for (const directory of [cwd, commands]) mkdirSync(directory, { recursive: true });
  symlinkSync(flotillaCommand, join(commands, 'flotilla'));
  return { cwd, env: { ...process.env, TMPDIR: project, XDG_STATE_HOME: join(project, 'state') } };
}

function startWithoutConfig(place: Place): Promise<Start> {
  return withScope((scope) => {
    const watch = new StartWatch();
    watch.onSpawn();
    const npx = spawn('npx', ['--no', 'flotilla', 'up'], { ...place, stdio: ['ignore', 'pipe', 'inherit'] });
    const ended = once(npx, 'close');
    scope.teardown(async () => {
      await runCommand(process.execPath, [flotillaCommand, 'down'], place);
      npx.kill();
      await ended;
    });
    npx.stdout.setEncoding('utf8').on('data', watch.onPrinted);
    return watch.start();
  });
}

export const benchmark: Benchmark = {
  runs: 5,
  async run({ runs, say }) {
    const samples = new Samples();
    const record = (which: string, { printedSeconds, wallSeconds, cpuSeconds }: Start): void => {
      const add = (what: string, value: number): void =>
        samples.add({ name: `${which}: ${what}`, side: 'flotilla', unit: 's' }, value);
      add('ready, as printed', printedSeconds);
      add('ready, from spawn', wallSeconds);
      add('CPU until ready', cpuSeconds);
      say(`${which}: ready after ${printedSeconds.toFixed(2)} s, ${cpuSeconds.toFixed(2)} s of CPU`);
    };
    for (let run = 0; run < runs; run++) {
      await withScope(async (scope) => {
        const place = emptyPlace(scope);
        record('no config, first start', await startWithoutConfig(place));
        record('no config, second start', await startWithoutConfig(place));
      });
      await withScope(async (scope) => {
        const watch = new StartWatch();
        const cluster = await startCluster(scope, { onSpawn: watch.onSpawn, onPrinted: watch.onPrinted });
        record('local.yaml, fresh start', await watch.start());
        await cluster.stop();
        await cluster.start();
        record('local.yaml, second start', await watch.start());
      });
    }
    return samples.rows();
  },
};
