/**
 * Starts the parts of a cluster. The members come first, because their election takes longest; meanwhile a thread makes the certificates. Then come
 * the front door, the API servers, and their clients, which the front door holds until the first API server serves.
 */
import { type Clock, type EndStep, type Logger, allEnded, markHandled } from '@flotilla/base';
import type { ComponentName } from '../components/component.ts';
import { loadComponent } from '../components/load-component.ts';
import { type ClusterConfig, kubeletPorts } from '../config/cluster-config.ts';
import { checkPortsFree, host } from '../config/draw-ports.ts';
import { startForwarder } from '../forwarder.ts';
import { etcdctlEnvironment } from '../state/etcdctl-environment.ts';
import { type StateDirectory, replaceFile } from '../state/state-directory.ts';
import type { Observer } from '../view/observe.ts';
import { brainEndpoints } from './addresses.ts';
import { publishDns } from './cluster-dns.ts';
import { lastAddress } from './cluster-network.ts';
import { makeCredentials, writeKubeconfigs } from './credentials.ts';
import { publishStorageClass } from './default-storage.ts';
import type { Launcher, PlannedComponent } from './launcher.ts';
import { openMachineDoors } from './machine-doors.ts';
import { admitNodes } from './node-certificates.ts';
import { storeAdmin } from './plan-store-tls.ts';
import { planApiServers, planBrains, planClients } from './plan.ts';
import type { Progress } from './progress.ts';
import { followServiceRanges } from './service-ranges.ts';

/** The steps that undo a start, each list in the order in which it runs. The lists grow during the start, which may fail at any point. */
export interface Endings {
  readonly beforeComponents: EndStep[];
  readonly afterComponents: EndStep[];
}

interface StartInput {
  readonly config: ClusterConfig;
  readonly configFile: string;
  readonly state: StateDirectory;
  readonly launcher: Launcher;
  readonly progress: Progress;
  readonly endings: Endings;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** With `processes: one` their code is loaded while this thread would only wait for certificates. */
const controlPlane: readonly ComponentName[] = ['brain', 'apiserver', 'scheduler', 'controllers'];

/** Resolves when every component serves. `pods` is the sentence that says what pods have on this machine. */
export async function startAll(input: StartInput): Promise<{ readonly observer: Observer; readonly pods: string }> {
  const { config, configFile, state, launcher, progress, endings, clock, logger } = input;
  const endLater = (end: EndStep): void => void endings.afterComponents.unshift(end);
  const endWhenOpen = (opening: Promise<EndStep>): Promise<void> => opening.then(endLater);
  const { start, during, allStarted } = createStarting(launcher);
  const credentials = makeCredentials({ config, state, nowMs: clock.wallMs() });
  const made = Promise.allSettled([credentials.all]);
  endLater(async () => void (await made));
  // Meanwhile a trial pod shows which runtime works.
  const { chooseRuntime } = await import('./choose-runtime.ts');
  const choosing = chooseRuntime({ config, state, clock, logger });
  const chosen = choosing.catch(() => undefined);
  endLater(async () => (await chosen)?.world?.close());
  if (config.processes === 'one') await Promise.all(controlPlane.map(loadComponent));
  await during(credentials.ofMembers);
  start(planBrains({ config, state }));
  replaceFile(state.etcdctl, etcdctlEnvironment(brainEndpoints(config), storeAdmin({ config, state })));
  const { network, world, summary, advice } = await during(choosing);
  progress.enter({ type: 'starting', pods: summary });
  if (!world) await during(checkPortsFree(kubeletPorts(config), configFile));
  const certificates = await during(credentials.all);
  writeKubeconfigs({ config, state, certificates, world });
  const backends = config.apiServers.map(({ name, port }) => ({ name, host, port }));
  for (const listen of [{ host, port: config.frontDoor.port }, ...(world ? [world.frontDoor] : [])]) {
    const frontDoor = await during(startForwarder({ listen, backends, clock, logger }));
    endLater(() => frontDoor.close());
  }
  const plan = { config, state, certificates, network, world, runtimeAdvice: advice };
  start(planApiServers(plan));
  // The front door holds these clients until an API server serves, so their code loads while the members elect.
  start(planClients(plan));
  // This module is loaded late, while the processes start.
  const { openObserver } = await import('../view/open-observer.ts');
  const observer = await openObserver({
    endpoints: brainEndpoints(config),
    storeCredential: storeAdmin({ config, state }),
    kubeconfig: state.kubeconfig,
  });
  endings.beforeComponents.push(() => observer.close());
  const { untilStarted } = await import('./readiness.ts');
  const waitingFor = (): readonly string[] =>
    launcher.processes.filter((process) => process.state !== 'ready').map(({ name }) => name);
  const patience = { waitingFor, clock, logs: state.log('*') };
  // On a busy machine the API servers take longer than the front door holds a connection.
  await during(untilStarted(allStarted('apiserver'), patience));
  const { api: client } = observer;
  const ingressAddress = lastAddress(config.network.loadBalancerRange);
  const nodes = network.nodes.map(({ name, address, ipv6 }) => ({
    name,
    addresses: [address, ...(ipv6 ? [ipv6.nodeAddress] : [])],
  }));
  if (world) endLater(followServiceRanges({ client, world, clock, logger }));
  await during(
    allEnded([
      endWhenOpen(admitNodes({ client, nodes, clock, logger })),
      endWhenOpen(openMachineDoors({ client, podNetwork: world?.access, ingressAddress, logger })),
      publishStorageClass(client),
      network.dns && publishDns(client, network.dns),
    ]),
  );
  await during(untilStarted(allStarted(), patience));
  return { observer, pods: summary };
}

interface Starting {
  start(planned: readonly PlannedComponent[]): void;
  /** Returns the result of `work`, unless a component fails to start before. */
  during<T>(work: Promise<T>): Promise<T>;
  /** Resolves when all instances of a component serve. Default: of every component. */
  allStarted(component?: ComponentName): Promise<unknown>;
}

function createStarting(launcher: Launcher): Starting {
  const started: { readonly component: ComponentName; readonly starting: Promise<void> }[] = [];
  let fail: (error: unknown) => void;
  const failed = new Promise<never>((_, reject) => {
    fail = reject;
  });
  // Between two steps nothing awaits this promise. The next step sees the failure.
  markHandled(failed);
  return {
    start(planned) {
      for (const one of planned) {
        const starting = launcher.start(one);
        starting.catch((error: unknown) => fail(error));
        started.push({ component: one.component, starting });
      }
    },
    during: (work) => Promise.race([work, failed]),
    allStarted: (only) =>
      Promise.all(
        started.filter(({ component }) => only === undefined || component === only).map(({ starting }) => starting),
      ),
  };
}
