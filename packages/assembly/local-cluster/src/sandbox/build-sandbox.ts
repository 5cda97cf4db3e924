/**
 * Creates the sandbox for one image build: separate Linux namespaces with the same egress and DNS resolution that pods
 * have.
 */
import {
  type Clock,
  type EndStep,
  OperatingError,
  allEnded,
  errorCodeOf,
  endAll,
  ipAddressIn,
  errorMessageOf,
  silentLogger,
} from '@flotilla/base';
import { startEgress } from '@flotilla/network';
import type { StepRunner } from '@flotilla/oci/build';
import { createStepRunner, toEgressGateway, tryClusterNamespaces } from '@flotilla/runtime';
import { freeNodeRange } from '../config/ranges.ts';
import { startHostDns } from './host-dns.ts';

/**
 * Creates the namespaces for a build, and returns a runner that executes the build's steps in them.
 * @throws OperatingError `SANDBOX_UNAVAILABLE` if this machine cannot create the namespaces
 */
export async function openBuildSandbox(options: {
  readonly clock: Clock;
  readonly report: (line: string) => void;
}): Promise<StepRunner> {
  const [trial, range] = await Promise.all([tryClusterNamespaces({ startsPod: false }), freeNodeRange()]);
  if (!trial.works) throw new OperatingError('SANDBOX_UNAVAILABLE', `no sandbox: ${trial.reason}; ${trial.remedy}`);
  const { namespaces } = trial;
  const router = ipAddressIn(range, 1);
  const context = { clock: options.clock, logger: silentLogger };
  const endings: EndStep[] = [];

  const connectEgress = async (): Promise<void> => {
    try {
      const egress = await startEgress({ ...context, gateway: toEgressGateway(namespaces), clusterRanges: [range] });
      endings.push(() => egress.close());
    } catch (error) {
      if (errorCodeOf(error) !== 'EGRESS_FAILED') throw error;
      options.report(
        `WARNING: RUN has no network (${errorMessageOf(error)}): install the packages nftables and slirp4netns`,
      );
    }
  };

  const runner = createStepRunner({
    namespaces,
    address: ipAddressIn(range, 2),
    router,
    async connect() {
      const resolving = startHostDns(namespaces, { ...context, address: router }).then((dns) => {
        endings.push(dns.close);
        return dns.settings();
      });
      await allEnded([resolving, connectEgress()]);
      return resolving;
    },
  });
  return { ...runner, close: () => endAll([...endings, () => runner.close()]) };
}
