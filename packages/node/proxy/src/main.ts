/** Defines the daemon that runs the Service proxy, Flotilla's kube-proxy: its flags and how it starts. */
import { hostname } from 'node:os';
import { networkReport } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { type OptionTable, endAfter, endAll, errorMessageOf } from '@flotilla/base';
import { type PolicyReport, defaultPolicyReportFile, startNetworkReport, withSuspects } from '@flotilla/network';
import { identifyChild, writeJson } from '@flotilla/linux';
import { type ProxyOptions, startProxy } from './proxy.ts';
import { kubeProxyPorts, serveStatusPorts } from './status-ports.ts';
import { parseProxyMode, proxyOptions } from './options.ts';
import { type Daemon, daemonMain, parseLogLevel } from '@flotilla/base/daemon';
import {
  clientFlags,
  impersonationFlag,
  monitoringFlags,
  parseMonitoringFlags,
  startWithClient,
  syncedCheck,
} from '@flotilla/api-client/daemon';

const table = {
  ...proxyOptions,
  ...clientFlags,
  ...impersonationFlag,
  ...monitoringFlags,
} as const satisfies OptionTable;

export const daemon: Daemon<typeof table> = {
  flags: table,
  start(flags, { logger, clock }) {
    const log = logger(parseLogLevel(flags['log-level']));
    const { metrics, serve } = parseMonitoringFlags(flags, 'proxy');
    const nodeName = flags['hostname-override'] ?? hostname().toLowerCase();
    const probing = { isEnabled: flags['probe-nodes'], nodeName, clock, logger: log };
    const clientOptions = {
      kubeconfig: flags.kubeconfig,
      transport: flags['api-transport'],
      fieldManager: 'kube-proxy',
      metrics,
    };
    const givenFile = flags['policies-loaded-file'];
    const reportFile = givenFile ?? (flags['cluster-only'] ? undefined : defaultPolicyReportFile(nodeName));
    const onPoliciesLoaded = (unenforced: Unenforced): void => {
      try {
        writePolicyReport(reportFile, flags['allow-unenforced-network-policies'] ? undefined : unenforced);
      } catch (error) {
        if (givenFile !== undefined) throw error;
        // The default file may be unwritable, as in a container. A kubelet that needs it then starts no pods.
        log.warn('failed to report the NetworkPolicies to the kubelet', { reason: errorMessageOf(error) });
      }
    };
    /** @param nodeClient has the kubeconfig's own user, because only a node may annotate its Node */
    const start = (client: ApiClient, nodeClient: ApiClient) =>
      withSuspects({ ...probing, client }, async (suspects) => {
        // Report problems on the Node only in nftables mode. In other modes the proxy may lack permission to patch its
        // Node, so it only logs them.
        const report =
          flags['proxy-mode'] === 'nftables'
            ? startNetworkReport({ client: nodeClient, nodeName, annotation: networkReport.proxy, clock, logger: log })
            : undefined;
        const running = await startProxy({
          nodeName,
          client,
          nodeClient,
          mode: parseProxyMode(flags['proxy-mode']) ?? 'auto',
          nodePortAddresses: flags['nodeport-addresses'],
          clusterRanges: flags['cluster-cidr'],
          nodeLoadBalancers: flags['node-load-balancers'],
          furtherAddresses: flags['further-addresses']
            ? { externalAddresses: flags['external-addresses'], virtualAddress: flags['virtual-address'] }
            : undefined,
          reservedPorts: flags['reserved-node-ports'],
          needsExternalIpAllowList: flags['external-ip-allow-list'],
          clusterOnly: flags['cluster-only'],
          localDns: flags['local-dns'],
          suspects,
          onRulesProblem: report?.set,
          onPoliciesLoaded,
          metrics,
          logger: log,
        }).catch((error: unknown) => endAfter(error, [() => report?.close()]));
        const closeStatus = flags['status-ports']
          ? await serveStatusPorts({ ports: kubeProxyPorts, status: running.status, clock, logger: log })
          : undefined;
        const close = (): Promise<void> =>
          endAll([() => closeStatus?.(), () => running.close(), () => report?.close()]);
        const started = { stopped: running.stopped, ready: running.synced, close };
        return serve(started, { client, logger: log, readiness: syncedCheck(running.synced) });
      });
    return startWithClient({ ...clientOptions, impersonatedUser: flags.as }, (client) =>
      flags.as === undefined
        ? start(client, client)
        : startWithClient({ ...clientOptions, metrics: undefined }, (nodeClient) => start(client, nodeClient)),
    );
  },
};

export const main = daemonMain('proxy', daemon);

type Unenforced = Parameters<NonNullable<ProxyOptions['onPoliciesLoaded']>>[0];

function writePolicyReport(file: string | undefined, unenforced: Unenforced): void {
  if (file === undefined || file === '') return;
  const policies = (unenforced?.policies ?? []).map(({ metadata: { namespace, name }, spec: { podSelector } }) => ({
    namespace,
    name,
    podSelector,
  }));
  writeJson(file, {
    writer: identifyChild(process.pid),
    problem: unenforced?.problem,
    policies,
  } satisfies PolicyReport);
}
