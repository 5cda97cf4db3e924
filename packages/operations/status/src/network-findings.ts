/** Derives findings about the pod network from the results of the kubelets' network probes. */
import {
  type Finding,
  type Node,
  internalAddressOf,
  isBehindNat,
  isReady,
  networkReport,
  probeAddressIn,
} from '@flotilla/api';
import { type ProbeFailure, describePort, podNetworkOf } from '@flotilla/network';
import type { CheckContext } from './checks.ts';
import { type ApiAddresses, type NodeSurvey, type SurveyedNode, hasOwnKubelet } from './survey-nodes.ts';

type ClusterType = CheckContext['clusterType'];

const localRemedy = "see the cluster's logs; `flotilla down` and `flotilla up` create its network anew";

function failuresOf({ answer }: SurveyedNode): readonly ProbeFailure[] | undefined {
  return answer.type === 'report' && answer.report.network.type === 'probed'
    ? answer.report.network.failures
    : undefined;
}

function hasMissed(from: SurveyedNode, { spec }: Node): boolean {
  const address = probeAddressIn(spec.podCIDRs);
  return failuresOf(from)?.some(({ target }) => target === address) === true;
}

/**
 * Returns true if another node's network probe has reached this node's machine, which shows that its kernel is running.
 * Returns undefined if no node has probed it.
 */
export function isMachineUp(node: Node, { nodes }: NodeSurvey): boolean | undefined {
  const probers = nodes.filter((other) => other.node !== node && isReady(other.node) && failuresOf(other));
  if (probers.length === 0 || !hasOwnKubelet(node) || probeAddressIn(node.spec.podCIDRs) === undefined)
    return undefined;
  return probers.some((prober) => !hasMissed(prober, node));
}

/**
 * Returns the findings about the pod network and the nftables rules.
 * @param survey must contain only nodes that are Ready
 */
export function networkFindings(whole: NodeSurvey, clusterType: ClusterType): readonly Finding[] {
  // A node that forwards nothing explains every other failed probe from or to it.
  const blocking = whole.nodes.filter((one) => failuresOf(one)?.some(({ target }) => target === 'forward'));
  const survey = { ...whole, nodes: whole.nodes.filter((one) => !blocking.includes(one)) };
  const findings = [
    ...whole.nodes.flatMap(ruleFindings),
    ...blocking.map(forwardingFinding),
    ...peerFindings(survey.nodes),
    ...survey.nodes.flatMap((one) => largePacketFindings(one, survey)),
    ...survey.nodes.flatMap((one) => upstreamFindings(one, survey)),
    ...survey.api.servers.flatMap((server) => apiServerFindings(server, survey)),
    ...survey.nodes.flatMap((one) => serviceFindings(one.node.metadata.name, failuresOf(one) ?? [], survey.api)),
  ];
  return [
    ...(clusterType === 'local' ? findings.map((finding) => ({ ...finding, remedy: localRemedy })) : findings),
    ...survey.nodes.flatMap(uncheckedFindings),
  ];
}

function forwardingFinding({ node: { metadata } }: SurveyedNode): Finding {
  return {
    code: 'forwarding-blocked',
    subject: `node/${metadata.name}`,
    cause: `${metadata.name} does not forward its pods' packets, although its tunnel to the other machines works`,
    remedy:
      "let every FORWARD chain of its firewall accept the cluster's pod range (see `nft list ruleset`), and check `sysctl net.ipv4.ip_forward`",
  };
}

function ruleFindings({ node: { metadata }, answer }: SurveyedNode): readonly Finding[] {
  const { name, annotations = {} } = metadata;
  const network = answer.type === 'report' ? answer.report.network : undefined;
  const missing = network?.type === 'probed' ? network.missingTables : [];
  const causes = [
    ...(missing.length > 0
      ? [`${name} lacks Flotilla's firewall rules: the nftables tables ${missing.join(', ')}`]
      : []),
    ...Object.values(networkReport)
      .flatMap((annotation) => annotations[annotation] ?? [])
      .map((why) => `Flotilla cannot repair the network of ${name}, so traffic may be lost or unfiltered: ${why}`),
  ];
  const remedy = `Flotilla keeps trying to repair that; make sure that \`nft\` and \`ip\` work on ${name}, and that no other program keeps changing its rules`;
  return causes.map((cause) => ({ code: 'rules-missing', subject: `node/${name}`, cause, remedy }));
}

/**
 * Returns findings for nodes whose pods cannot reach each other. A firewall on one machine makes the probes both from
 * and to that machine fail. So the node with the most failures is blamed, and each failed pair is reported once.
 */
function peerFindings(all: readonly SurveyedNode[]): readonly Finding[] {
  const attached = all.filter(({ answer }) => answer.type !== 'report' || answer.report.network.type !== 'foreign');
  const byAddress = new Map(attached.map(({ node }) => [probeAddressIn(node.spec.podCIDRs), node]));
  const cutOff = new Map(attached.map(({ node }) => [node, new Set<Node>()]));
  for (const one of attached) {
    for (const peer of (failuresOf(one) ?? []).flatMap(({ target }) => byAddress.get(target) ?? [])) {
      cutOff.get(one.node)?.add(peer);
      cutOff.get(peer)?.add(one.node);
    }
  }
  const port = describePort(podNetworkOf(all.map(({ node }) => node)));
  const findings: Finding[] = [];
  for (const [node, peers] of [...cutOff].sort(([, a], [, b]) => b.size - a.size)) {
    if (peers.size === 0) continue;
    const names = [...peers].map((peer) => `${peer.metadata.name} (${internalAddressOf(peer)})`);
    findings.push({
      code: 'pod-network-blocked',
      subject: `node/${node.metadata.name}`,
      cause: `pods on ${node.metadata.name} do not reach pods on ${names.join(', ')}`,
      remedy: isBehindNat(node)
        ? `open ${port} of the servers for ${node.metadata.name}, which is behind NAT`
        : `open ${port} between the machines, in both directions`,
    });
    for (const peer of peers) cutOff.get(peer)?.delete(node);
  }
  return findings;
}

function largePacketFindings(sender: SurveyedNode, { nodes }: NodeSurvey): readonly Finding[] {
  const lost = failuresOf(sender)?.filter(({ target }) => target.startsWith('large ')) ?? [];
  const receivers = nodes.filter(({ node }) =>
    lost.some(({ target }) => target === `large ${probeAddressIn(node.spec.podCIDRs)}`),
  );
  if (receivers.length === 0) return [];
  const { name } = sender.node.metadata;
  const cause = `full-sized packets (${lost[0]?.reason}) from pods on ${name} do not reach ${receivers.map(({ node }) => node.metadata.name).join(', ')}, although small ones do, so large transfers hang`;
  const { port } = podNetworkOf(nodes.map(({ node }) => node));
  const remedy = `give the machines' network interfaces an MTU that the whole path between them carries, also for UDP port ${port}`;
  return [{ code: 'large-packets-lost', subject: `node/${name}`, cause, remedy }];
}

/** A node whose name servers have never answered is offline, which is no fault. */
function upstreamFindings({ node, answer }: SurveyedNode, { api }: NodeSurvey): readonly Finding[] {
  const network = answer.type === 'report' ? answer.report.network : undefined;
  if (network?.type !== 'probed' || network.hadUpstream !== true) return [];
  const { name } = node.metadata;
  const reasons = new Map(network.failures.map(({ target, reason }) => [target, reason]));
  const found = (target: string, cause: string, remedy: string): readonly Finding[] =>
    reasons.has(target)
      ? [{ code: 'upstream-unreachable', subject: `node/${name}`, cause: `${cause} (${reasons.get(target)})`, remedy }]
      : [];
  if (reasons.has('node-dns'))
    return found(
      'node-dns',
      `the upstream DNS servers of ${name} have stopped resolving external names`,
      `check /etc/resolv.conf and the uplink of ${name}; if the machine is offline on purpose, restart Flotilla there`,
    );
  if (reasons.has('dns') || reasons.has(api.service)) return [];
  return [
    ...found(
      'external-dns',
      `pods on ${name} can't resolve external DNS names, although their node can`,
      'check /etc/resolv.conf on the servers, and that they reach the name servers in it',
    ),
    ...found(
      'egress',
      `pods on ${name} have no egress: they do not reach the name servers that their node reaches`,
      `let the firewall of ${name} forward what comes from the cluster's pod range`,
    ),
  ];
}

function apiServerFindings(server: string, { nodes, api }: NodeSurvey): readonly Finding[] {
  const hasFailed = (one: SurveyedNode, target: string): boolean =>
    failuresOf(one)?.some((failure) => failure.target === target) === true;
  const cutOff = nodes.filter((one) => hasFailed(one, server));
  // Skip nodes whose pods reach no API server at all, because the fault is then more likely on that node than on this
  // API server.
  const names = cutOff
    .filter((one) => ![api.service, ...api.servers].every((target) => hasFailed(one, target)))
    .map(({ node }) => node.metadata.name);
  if (names.length === 0) return [];
  const [address, port] = server.split(':');
  const owner = nodes.find(({ node }) => internalAddressOf(node) === address)?.node.metadata.name;
  return [
    {
      code: 'api-server-blocked',
      subject: owner === undefined ? 'cluster' : `node/${owner}`,
      cause: `pods on ${names.join(', ')} do not reach the API server at ${server}`,
      remedy: `open TCP port ${port} of ${address} for all machines, or see \`flotilla status\` on that server`,
    },
  ];
}

/** Returns findings if the pods of a node cannot reach the `kubernetes` Service or the cluster DNS. */
export function serviceFindings(
  node: string,
  failures: readonly ProbeFailure[],
  api: ApiAddresses,
): readonly Finding[] {
  const subject = `node/${node}`;
  const firewall = `let the firewall of ${node} accept all that comes from the cluster's pod range, in INPUT and in FORWARD`;
  return failures.flatMap(({ target, reason }): Finding | [] => {
    if (target === api.service) {
      const cause = `pods on ${node} do not reach the API at ${target} (${reason})`;
      return { code: 'api-unreachable', subject, cause, remedy: `${firewall}, and open TCP port 6443 of the servers` };
    }
    if (target !== 'dns') return [];
    const remedy = `${firewall}, and check that the Service kube-system/kube-dns exists`;
    return {
      code: 'dns-unreachable',
      subject,
      cause: `pods on ${node} do not reach the cluster's DNS (${reason})`,
      remedy,
    };
  });
}

function uncheckedFindings({ node: { metadata }, answer }: SurveyedNode): readonly Finding[] {
  const network = answer.type === 'report' ? answer.report.network : undefined;
  if (network?.type !== 'foreign' && network?.type !== 'failed') return [];
  const [why, remedy] =
    network.type === 'foreign'
      ? ['its pod network is not managed by Flotilla', 'check that network with the tools of its CNI plugins']
      : [network.reason, `fix the other findings first, and see the log of the kubelet of ${metadata.name}`];
  const cause = `did not check the pod network and the rules of ${metadata.name}: ${why}`;
  return [{ code: 'not-checked', subject: `node/${metadata.name}`, cause, remedy }];
}
