/**
 * Provides egress for the pods of a local cluster: they can reach everything that the machine can reach, except its
 * loopback addresses. IPv4 goes through the first provider that works: slirp4netns, the built-in proxy, or pasta. IPv6
 * always goes through the built-in proxy. A provider that exits is restarted. See docs/internals/decisions/egress.md.
 */
import {
  type IpFamily,
  type NextRound,
  OperatingError,
  createBackoff,
  createTaskGroup,
  endAfter,
  errorMessageOf,
  ipFamilyOf,
  repeat,
  systemRandomness,
} from '@flotilla/base';
import { startBuiltInProxy } from './built-in-proxy.ts';
import {
  type EgressLimits,
  type Provider,
  type ProviderContext,
  type RunningProvider,
  defaultEgressLimits,
} from './provider.ts';
import { startPasta, startSlirp } from './tap-helpers.ts';

const providers = { slirp4netns: startSlirp, 'built-in': startBuiltInProxy, pasta: startPasta } as const;

export type EgressProviderName = keyof typeof providers;

export interface EgressOptions extends Pick<ProviderContext, 'gateway' | 'clock' | 'logger'> {
  /** The cluster's own CIDRs, which are not forwarded. If one of them is IPv6, IPv6 egress is started too. */
  readonly clusterRanges: readonly string[];
  /** The providers to try for IPv4, in order. Default: all. */
  readonly candidates?: readonly EgressProviderName[];
  /** The per-pod limits on connections and UDP flows. Default: derived from this process's file descriptor limit. */
  readonly limits?: EgressLimits;
}

export interface Egress {
  /** The provider that is in use for IPv4. */
  readonly provider: EgressProviderName;
  close(): Promise<void>;
}

/**
 * Destinations that are never forwarded, because on the host they would reach its loopback interface or its local
 * links. `::/64` contains `::1` and `::ffff:127.0.0.1`, which a pod can address with a raw socket.
 */
const neverForwarded = ['0.0.0.0/8', '127.0.0.0/8', '224.0.0.0/4', '255.255.255.255', '::/64', 'fe80::/10', 'ff00::/8'];

/**
 * Starts egress with the first provider that works on this machine.
 * @throws OperatingError `EGRESS_FAILED` if none works; the message gives the reason for each provider
 */
export async function startEgress(options: EgressOptions): Promise<Egress> {
  const { clusterRanges, candidates = ['slirp4netns', 'built-in', 'pasta'], limits = defaultEgressLimits() } = options;
  const group = createTaskGroup();
  const start = async (family: IpFamily, names: readonly EgressProviderName[]): Promise<EgressProviderName> => {
    const internal = [...clusterRanges, ...neverForwarded].filter((range) => ipFamilyOf(range) === family);
    const context = { ...options, family, internal, limits };
    const { name, running } = await startFirstUsable(names, context);
    group.run(name, (signal) => keepRunning(providers[name], running, { context, signal }));
    return name;
  };
  try {
    const provider = await start('IPv4', candidates);
    if (clusterRanges.some((range) => ipFamilyOf(range) === 'IPv6')) await start('IPv6', ['built-in']);
    return { provider, close: () => group.close() };
  } catch (error) {
    return await endAfter(error, [() => group.close()]);
  }
}

async function startFirstUsable(
  names: readonly EgressProviderName[],
  context: ProviderContext,
): Promise<{ readonly name: EgressProviderName; readonly running: RunningProvider }> {
  let cause: unknown;
  const reasons: string[] = [];
  for (const name of names) {
    try {
      return { name, running: await providers[name](context) };
    } catch (error) {
      cause = error;
      reasons.push(names.length > 1 ? `${name}: ${errorMessageOf(error)}` : errorMessageOf(error));
      context.logger.info('egress provider is not usable', { provider: name, reason: errorMessageOf(error) });
    }
  }
  throw new OperatingError('EGRESS_FAILED', reasons.join('; '), { cause });
}

async function keepRunning(
  provider: Provider,
  first: RunningProvider,
  { context, signal }: { readonly context: ProviderContext; readonly signal: AbortSignal },
): Promise<void> {
  const { clock, logger } = context;
  const backoff = createBackoff({ initialMs: 100, maxMs: 10_000 }, systemRandomness);
  const aborted = new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve()));
  const serve = async (running: RunningProvider): Promise<string | void> => {
    const reason = await Promise.race([running.ended, aborted]);
    await running.close();
    return reason;
  };
  let reason = await serve(first);
  if (signal.aborted) return;
  const announceRestart = (): number => {
    logger.warn('egress stopped; restarting it', { reason });
    return backoff.nextMs();
  };
  const round = async (): Promise<NextRound> => {
    const startedMs = clock.monotonicMs();
    reason = await provider(context).then(serve, errorMessageOf);
    if (clock.monotonicMs() - startedMs > 10_000) backoff.reset();
    return signal.aborted ? 'stop' : { delayMs: announceRestart() };
  };
  await repeat(round, { clock, signal, periodMs: 0, initialDelayMs: announceRestart() });
}
