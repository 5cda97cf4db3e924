/**
 * Starts a store member together with its network ports. `startStore` works in this order:
 * 1. It binds the ports, so that a second start with the same flags fails before it touches a file. The only earlier
 *    step is to generate missing self-signed certificates.
 * 2. It opens the data directory.
 * 3. It starts serving the other members.
 * 4. It starts serving clients, once the member has caught up.
 */
import {
  type Logger,
  type Running,
  endAfter,
  endAll,
  limitedWarnings,
  markHandled,
  silentLogger,
  systemClock,
} from '@flotilla/base';
import { discoverMembers } from './bootstrap/discovery.ts';
import { rejectLostData } from './bootstrap/founded-marker.ts';
import { settleMembership } from './bootstrap/joining.ts';
import { readStoredMembership } from './bootstrap/stored-membership.ts';
import { type Disk, openDisk } from './disk.ts';
import { createShutdown } from './shutdown.ts';
import { createGateway } from './gateway/gateway.ts';
import { Access } from './http/access.ts';
import { clientRequests } from './http/client-requests.ts';
import { createRoutes } from './http/routes.ts';
import { type Member, startMember } from './member/member.ts';
import { createStoreMetrics } from './metrics/metrics.ts';
import { openPorts } from './ports.ts';
import { publishMemberAttributes } from './publishing.ts';
import { createClientBudget, createServers, serveClients } from './servers.ts';
import { countCalls } from './services/call-counts.ts';
import { messageOverheadBytes } from './services/watch.ts';
import { type StoreStatus, readMemberGauges, readMemberStatus } from './status.ts';
import { type StoreOptions, createSystemEnvironment } from './system-environment.ts';
import { openMemberTls } from './tls/member-tls.ts';
import { askMembers } from './bootstrap/members-query.ts';

/** Milliseconds that in-flight client calls get to finish when the member shuts down. */
const closeGraceMs = 500;

/** Milliseconds that a joining member waits for the other members, which may also still be starting. */
const joinTimeoutMs = 5_000;

export interface Store extends Running {
  /** The member's advertised client URLs, with the ports that were actually bound. */
  readonly clientUrls: readonly string[];
  readonly peerUrls: readonly string[];
  /**
   * Resolves when the member starts serving clients. That happens once its first write, which publishes its URLs to the
   * cluster, is acknowledged. By then it has applied all entries that were committed when it started.
   */
  readonly ready: Promise<void>;
  /** The member behind the ports. Calls on it bypass authentication. */
  readonly member: Member;
  status(): StoreStatus;
  /**
   * Stops the member so that clients and peers see a crash: unlike `close`, it does not transfer leadership, and it
   * aborts in-flight calls.
   */
  kill(): Promise<void>;
}

function warnAboutSettings({ featureGates, idleFlags, exposedUrls }: StoreOptions['settings'], logger: Logger): void {
  const gates = featureGates.idle;
  if (gates.length > 0) logger.warn('ignoring feature gates that have no effect', { gates });
  for (const idle of idleFlags) logger.warn('ignoring a flag that has no effect', { ...idle });
  if (exposedUrls.length > 0) {
    logger.warn('--allow-plaintext: traffic is not encrypted, and no certificates are checked', { urls: exposedUrls });
  }
}

/**
 * Starts a member. Resolves once it is listening; {@link Store.ready} resolves once it is serving.
 * @throws OperatingError if a port is in use, the cluster can't be joined, or the data directory is corrupt, in use, or
 * belongs to another or a removed member.
 */
export async function startStore(given: StoreOptions): Promise<Store> {
  const { logger = silentLogger } = given;
  const options = withDisk(given, logger);
  warnAboutSettings(options.settings, logger);
  const { extensiveMetrics, featureGates, slowRequests } = options.settings;
  const slow = { ...slowRequests, warn: limitedWarnings(logger, systemClock) };
  const metrics = createStoreMetrics({ extensive: extensiveMetrics, gatesOn: featureGates.on, slow });
  const clientBudget = createClientBudget(options.settings, options.clock ?? systemClock);
  const servers = createServers(options.settings, { metrics, logger, clientBudget });
  // These checks come first, because self-signed certificates are written to the data directory.
  await readStoredMembership(options.settings, options.files);
  await rejectLostData(options.settings, options.files);
  const tls = await openMemberTls(options.settings, logger);
  const ports = await openPorts(options.settings, { servers, tls, peerListeners: options.peerListeners });
  try {
    const { files, clock = systemClock } = options;
    const settings = await settleMembership(await discoverMembers(options.settings, { files, clock, logger }), {
      files,
      ask: (peerUrl) => askMembers(peerUrl, tls.caller),
      timeout: { clock, ms: joinTimeoutMs },
    });
    const ending = createShutdown(logger);
    const environment = createSystemEnvironment(
      { ...options, settings },
      { metrics, clientBudget, servers, callerTls: tls.caller, onFailure: (error) => ending.fail(error) },
    );
    const member = await startMember(settings, environment);
    const stopping = new AbortController();
    const handlers = serveClients({ member, stopping: stopping.signal, environment, servers });
    const { id: self } = settings.membership.self;
    metrics.identify(self);
    metrics.observe({
      self,
      readings: () => readMemberGauges(member),
      alarms: () => member.machine.store.alarms.list(),
      membership: () => member.machine.store.membership,
    });
    const maxMessageBytes = settings.maxRequestBytes + messageOverheadBytes;
    const routes = createRoutes({ member, metrics, logger, servesDebugVars: true });
    const gateway = createGateway({
      handlers,
      maxMessageBytes,
      logger,
      budget: clientBudget,
      observe: (method) => countCalls(method, metrics),
    });
    const access = new Access({ settings, hasUsers: () => member.authentication.state.enabled });
    const requests = clientRequests({
      access,
      gateway: settings.servesGateway ? gateway : undefined,
      maxMessageBytes,
      routes,
      logger,
    });
    ports.serve(createRoutes({ member, metrics, logger, servesDebugVars: false }));
    const { clientUrls } = ports;
    const ready = publishMemberAttributes({ member, environment, clientUrls, signal: stopping.signal }).then(() => {
      ports.serveClients(requests);
      logger.info('ready to serve client requests', { name: settings.name, clientUrls });
    });
    markHandled(ready);
    let isKilled = false;
    const stopAbruptly = (): Promise<void> =>
      endAll([
        () => ports.close(),
        () => stopping.abort(),
        () => member.machine.watchHub.close(),
        () => member.close(),
      ]);
    ending.begin(() =>
      isKilled
        ? stopAbruptly()
        : endAll([
            () => stopping.abort(),
            () => member.handOver(),
            // Close the watches now, because they never end by themselves. Other calls stay open, since they may still
            // complete once a new leader has taken over.
            () => member.machine.watchHub.close(),
            () => ports.closeToClients(closeGraceMs),
            () => member.close(),
            () => ports.close(),
          ]),
    );
    return {
      clientUrls,
      peerUrls: settings.membership.self.peerUrls,
      ready,
      member,
      stopped: ending.stopped,
      status: () => readMemberStatus(member),
      close: () => ending.close(),
      kill() {
        isKilled = true;
        return ending.close();
      },
    };
  } catch (error) {
    return await endAfter(error, [() => ports.close()]);
  }
}

/** Completes the options with the real disk, which is told when the process is starved. */
function withDisk(given: StoreOptions, logger: Logger): StoreOptions & Disk {
  let isStarved = false;
  const onStarved = (isNow: boolean): void => {
    isStarved = isNow;
    given.onStarved?.(isNow);
  };
  return { ...openDisk({ ...given, isStarved: () => isStarved }, logger), ...given, onStarved };
}
