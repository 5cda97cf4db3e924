/** Tests which processes an assembly retries and lists. No process is really started. */
import t from 'tap';
import type * as Assemble from '../../dist/assembly/assemble.js';
import { ephemeralSpec } from '../../dist/assembly/ephemeral-cluster.js';
import { createRecorder, importWithFakes, refuse } from '../support/fakes.ts';

void t.test(
  'an on-demand daemon has its own process, is always retried, and is listed after its first start',
  async (t) => {
    const { calls, options, invoke, closable, clock } = createRecorder();
    const instance = closable('instance', { ready: Promise.resolve() });
    const { assembleCluster } = await importWithFakes<typeof Assemble>('assembly/assemble.js', {
      launch(plan: { name: string }, context: object) {
        calls.set(plan.name, [{ ...plan, ...context }]);
        return instance;
      },
    });
    const usual = { kind: 'usual', isDaemon: true as const, load: refuse, plan: () => [{ options: {} }] };
    const entries = [usual, { ...usual, kind: 'extra', runsOnDemand: true } as const];
    const spec = ephemeralSpec({ store: { type: 'memory' }, controllers: [], nodes: 0 }, '/none');
    let changes = 0;
    const assembly = assembleCluster(spec, { entries }, { clock, onDemandChanged: () => changes++ } as never);
    for (const isNeeded of [false, true, true]) invoke('usual', 'setDemand', { kind: 'extra', isNeeded });
    t.hasStrict(options('usual'), { placement: 'in-process', retriesStart: false, restart: false, logFile: undefined });
    t.hasStrict(options('extra'), { placement: 'process', retriesStart: true });
    for (const [state, restarts, listed] of [
      ['starting', 0, 'usual'],
      ['ready', 0, 'usual,extra'],
      ['starting', 1, 'usual,extra'],
    ]) {
      Object.assign(instance, { state, restarts });
      t.equal(assembly.processes.map(({ name }) => name).join(), listed);
    }
    await assembly.close();
    invoke('usual', 'setDemand', { kind: 'extra', isNeeded: false });
    t.equal(changes, 1, 'a repeated or late demand changes nothing');
  },
);
