/** Tests the scheduler's health and metrics endpoints. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type LogFields, type Logger, silentLogger, systemClock } from '@flotilla/base';
import t from 'tap';
import { startComponent } from '../dist/manager/component.js';
import { standardComponents } from '../dist/plan/standard-components.js';

t.test(
  'a scheduler serves health checks and metrics at --health-address, even if no API server is reachable',
  async (t) => {
    const directory = await mkdtemp(join(tmpdir(), 'flotilla-metrics-'));
    t.teardown(() => rm(directory, { recursive: true }));
    const kubeconfig = join(directory, 'kubeconfig');
    const named = {
      name: 'x',
      context: { cluster: 'x', user: 'x' },
      cluster: { server: 'http://127.0.0.1:1' },
      user: {},
    };
    const config = { 'current-context': 'x', contexts: [named], clusters: [named], users: [named] };
    await writeFile(kubeconfig, JSON.stringify(config));
    let port: unknown;
    const logger: Logger = {
      ...silentLogger,
      info: (message: string, fields?: LogFields) => {
        if (message === 'health and metrics are served') port = fields?.['port'];
      },
    };
    const component = await standardComponents.scheduler.load();
    const argv = ['--kubeconfig', kubeconfig, '--health-address', '127.0.0.1:0'];
    const scheduler = await startComponent(
      component,
      { argv },
      { env: {}, clock: systemClock, logger: () => logger, shared: {} },
    );
    t.teardown(() => scheduler.close?.());
    const ask = async (path: string): Promise<string> =>
      (await fetch(`http://127.0.0.1:${String(port)}${path}`)).text();
    t.equal(await ask('/readyz'), 'ok');
    t.match(await ask('/metrics'), /^scheduler_pending_pods\{queue="active"\} 0$/m);
    t.match(await ask('/metrics/resources'), /^# TYPE kube_pod_resource_request gauge$/m);
  },
);
