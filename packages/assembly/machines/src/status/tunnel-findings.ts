/** Explains why a cluster still sends pod traffic in clear, from the reports that its nodes publish. */
import { type Finding, type Node, hasSwitchedToTunnel, isReady, readTunnelReport } from '@flotilla/api';
import { describePort, podNetworks } from '@flotilla/network';
import { hasOwnKubelet } from '@flotilla/status';
import { machineConfigFile } from '../config/machine-config.ts';

const orTrust = `If nobody else can read the network, set \`trustedNetwork: true\` in ${machineConfigFile} on all machines instead`;

/** Returns nothing for a cluster in which no node wants WireGuard, as on a trusted network or with other CNI plugins. */
export function tunnelFindings(all: readonly Node[]): readonly Finding[] {
  if (!all.some(readTunnelReport)) return [];
  if (hasSwitchedToTunnel(all)) return all.flatMap(stragglerFindings);
  // A node that has no key explains why the others have no session with it.
  const keyless = all.flatMap((node) => plainFindings(node, explainMissingKey(node)));
  return keyless.length > 0 ? keyless : all.flatMap((node) => plainFindings(node, explainMissingProof(node)));
}

interface Obstacle {
  readonly why: string;
  readonly remedy: string;
}

function plainFindings({ metadata: { name } }: Node, obstacle: Obstacle | undefined): readonly Finding[] {
  if (!obstacle) return [];
  const cause = `pod traffic between the machines is not encrypted, because ${name} ${obstacle.why}`;
  return [{ code: 'traffic-unencrypted', subject: `node/${name}`, cause, remedy: `${obstacle.remedy}. ${orTrust}` }];
}

function explainMissingKey(node: Node): Obstacle | undefined {
  const report = readTunnelReport(node);
  if (report?.publicKey !== undefined) return undefined;
  if (report)
    return { why: `can't set up WireGuard: ${report.problem}`, remedy: 'fix that, and the cluster switches by itself' };
  return hasOwnKubelet(node)
    ? {
        why: 'offers no WireGuard tunnel',
        remedy: 'upgrade Flotilla there and unset trustedNetwork, or remove the node if its machine is gone',
      }
    : { why: "does not run Flotilla's kubelet", remedy: 'replace it with a machine of `flotilla join`, or use a VPN' };
}

function explainMissingProof(node: Node): Obstacle | undefined {
  const { stage, unreached = [] } = readTunnelReport(node) ?? {};
  if (stage !== 'accepting') return undefined;
  if (!isReady(node) || unreached.length === 0)
    return {
      why: 'has not proved that its WireGuard tunnel works',
      remedy: 'start Flotilla there, or remove the node',
    };
  return {
    why: `does not reach ${unreached.join(', ')} through WireGuard`,
    remedy: `open ${describePort(podNetworks.encrypted)} between the machines, in both directions`,
  };
}

/** Returns the findings for a node that has not followed the rest of the cluster into the tunnel. */
function stragglerFindings(node: Node): readonly Finding[] {
  const { name } = node.metadata;
  const { stage, problem } = readTunnelReport(node) ?? {};
  const about = { subject: `node/${name}` };
  if (problem !== undefined) {
    const cause = `the pods of ${name} may be cut off, because it can't set up WireGuard: ${problem}`;
    return [{ ...about, code: 'pod-network-blocked', cause, remedy: 'fix that, or join the machine again' }];
  }
  if (stage === undefined || stage === 'sending') return [];
  const cause = `${name} has not switched to WireGuard, so it sends pod traffic in clear, and the others accept that`;
  return [{ ...about, code: 'traffic-unencrypted', cause, remedy: 'start Flotilla there, or remove the node' }];
}
