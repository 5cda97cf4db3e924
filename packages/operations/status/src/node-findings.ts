/** Derives findings about each node from its conditions and its kubelet's report. */
import { shellWord } from '@flotilla/base';
import {
  type Finding,
  type FindingCode,
  type Node,
  type StatusReport,
  findCondition,
  humanDuration,
  internalAddressOf,
  isBehindNat,
  isReady,
} from '@flotilla/api';
import { explainUnreadyNode, listNodeTroubles } from '@flotilla/api/explanations';
import { isStarved } from '@flotilla/api-client/renewal';
import { describePort, podNetworks } from '@flotilla/network';
import { type CheckContext, counted } from './checks.ts';
import { diskFindings } from './disks.ts';
import { groupBy } from './inventory.ts';
import { isMachineUp, networkFindings } from './network-findings.ts';
import { type NodeSurvey, type SurveyedNode, kubeletPortOf } from './survey-nodes.ts';

type ClusterType = CheckContext['clusterType'];

export function nodeFindings(survey: NodeSurvey, clusterType: ClusterType): readonly Finding[] {
  const isUp = ({ node }: SurveyedNode): boolean | undefined =>
    clusterType === 'machines' ? isMachineUp(node, survey) : undefined;
  // A node also counts as gone if its kubelet did not respond and the other nodes' network probes cannot reach it. The
  // Ready condition alone is not enough, because a Node stays Ready for a few seconds after its machine has died.
  const isGone = (one: SurveyedNode): boolean =>
    findCondition(one.node, 'Ready')?.status === 'Unknown' || (one.answer.type === 'failed' && isUp(one) === false);
  const alive = survey.nodes.filter((one) => !isGone(one));
  return [
    ...survey.nodes.filter(isGone).map((one) => silenceFinding(one.node, { isUp: isUp(one), clusterType })),
    // Include nodes that have stopped sending heartbeats, because their kubelet may still respond, and its report may
    // show the cause.
    ...survey.nodes.flatMap(reportedDiskFindings),
    ...survey.nodes.filter((one) => one.answer.type === 'report' || isUp(one) !== false).flatMap(starvationFindings),
    ...survey.nodes.flatMap(clockFindings),
    ...cordonFindings(survey),
    ...alive.flatMap((one) => [...conditionFindings(one), ...kubeletFindings(one)]),
    ...networkFindings({ ...survey, nodes: alive.filter(({ node }) => isReady(node)) }, clusterType),
  ];
}

/** Says which of the nodes' probes were made. */
export function nodeCoverage({ nodes }: NodeSurvey, clusterType: ClusterType): Omit<StatusReport, 'findings'> {
  const reports = nodes.flatMap(({ answer }) => (answer.type === 'report' ? answer.report : []));
  const networks = reports.flatMap(({ network }) => (network.type === 'probed' ? network : []));
  const isOnline = networks.some(({ hadUpstream }) => hadUpstream);
  const select = (entries: Readonly<Record<string, boolean>>): string[] =>
    Object.keys(entries).filter((key) => entries[key]);
  const checked = select({
    'writes to the disks': reports.some(({ writes }) => writes?.isComplete),
    'the pod network': networks.length > 0,
    'full-sized packets': clusterType === 'machines' && networks.length > 1,
    'external names': isOnline,
  });
  const skipped = select({
    'writes to a busy disk': reports.some(({ writes }) => writes?.isComplete === false),
    'external names (offline: no upstream name server answers)':
      !isOnline && networks.some(({ hadUpstream }) => hadUpstream === false),
  });
  return { checked: [...counted(nodes.length, 'node'), ...checked], skipped };
}

/** Cordoning one node is maintenance, even if it is the only one. */
function cordonFindings({ nodes }: NodeSurvey): readonly Finding[] {
  if (nodes.length < 2 || nodes.some(({ node }) => node.spec.unschedulable !== true)) return [];
  const cause = 'all nodes are cordoned, so no new pod can be scheduled';
  return [{ code: 'node-condition', subject: 'cluster', cause, remedy: 'run `kubectl uncordon NODE`' }];
}

const maxSkewMs = 60_000;

function clockFindings({ node, answer }: SurveyedNode): readonly Finding[] {
  const { skewMs = 0 } = answer.type === 'report' ? answer : {};
  if (Math.abs(skewMs) <= maxSkewMs) return [];
  const cause = `the clock of ${node.metadata.name} is ${humanDuration(Math.abs(skewMs))} ${skewMs > 0 ? 'ahead of' : 'behind'} that of the server that has checked it`;
  return [about(node, 'clock-skew', cause, 'run `timedatectl set-ntp true` on both machines')];
}

function about({ metadata }: Node, code: FindingCode, cause: string, remedy: string): Finding {
  return { code, subject: `node/${metadata.name}`, cause, remedy };
}

function silenceFinding(
  node: Node,
  { isUp, clusterType }: { readonly isUp: boolean | undefined; readonly clusterType: ClusterType },
): Finding {
  const { name } = node.metadata;
  if (clusterType === 'local')
    return about(
      node,
      'node-silent',
      `node ${name} has stopped reporting`,
      `run \`flotilla node start ${shellWord(name)}\``,
    );
  if (isUp === true) {
    const cause = `node ${name} has stopped reporting, although its machine answers`;
    const remedy = `run \`flotilla status\` on ${name}: Flotilla is stopped or overloaded there, or can't reach TCP port 6443 of the servers`;
    return about(node, 'node-silent', cause, remedy);
  }
  // Only the tunnel leads to such a node, whereas its heartbeats travel outside.
  if (isUp === false && isBehindNat(node) && isReady(node)) {
    const cause = `node ${name}, which is behind NAT, does not answer through the tunnel, although it is still Ready`;
    const remedy = `unless it has just lost power, let it reach ${describePort(podNetworks.encrypted)} of the servers, and set trustedNetwork on no machine`;
    return about(node, 'node-down', cause, remedy);
  }
  const remedy = `check its power and its network; if the machine is gone for good, run \`flotilla node remove ${shellWord(name)}\``;
  return isUp === false
    ? about(node, 'node-down', `node ${name} is down: its machine does not answer`, remedy)
    : about(node, 'node-silent', `node ${name} has stopped reporting`, remedy);
}

function reportedDiskFindings({ node, answer }: SurveyedNode): readonly Finding[] {
  if (answer.type !== 'report') return [];
  const { name } = node.metadata;
  const measured = answer.report.disks.flatMap((disk) => diskFindings(name, disk));
  const isExplained = (reason: string): boolean =>
    measured.some(
      ({ code }) =>
        (code === 'disk-full' && reason.startsWith('ENOSPC')) ||
        (code === 'disk-read-only' && reason.startsWith('EROFS')),
    );
  const remedy = "look for I/O errors with `dmesg` there, and check the mount and the directory's permissions";
  const failing = [...groupBy(answer.report.writes?.failures ?? [], ({ reason }) => reason)]
    .filter(([reason]) => !isExplained(reason))
    .map(([reason, failures]) => {
      const paths = failures.map(({ path }) => path);
      const outermost = paths.filter((path) => !paths.some((other) => path.startsWith(`${other}/`)));
      return about(
        node,
        'disk-failing',
        `a write to the disk of ${name} at ${outermost.join(', ')} fails: ${reason}`,
        remedy,
      );
    });
  return [...measured, ...failing];
}

function starvationFindings({ node, answer, notedStarvation }: SurveyedNode): readonly Finding[] {
  const processor = answer.type === 'report' ? answer.report.processor : notedStarvation;
  if (!processor || !isStarved(processor)) return [];
  const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`;
  const period = seconds(processor.periodMs);
  const when =
    answer.type === 'report' ? `in the last ${period}` : `in the ${period} before it last renewed its Lease,`;
  const cause = `node ${node.metadata.name} is starved of CPU time: ${when} its kubelet ran for ${seconds(processor.ranMs)}, and waited ${seconds(processor.waitedMs)} for a processor`;
  const remedy = 'find what uses the processors there with `top`, and stop or limit it, or give the machine more CPU';
  return [about(node, 'node-starved', cause, remedy)];
}

const conditionRemedies: Readonly<Record<string, string>> = {
  DiskPressure: 'free space on its disks; the condition stays for a while after that',
  MemoryPressure: 'move or limit the pods that use its memory (see `flotilla top -A`), or add memory',
  PIDPressure: 'find the pod or the program that starts so many processes there',
};

function conditionFindings(surveyed: SurveyedNode): readonly Finding[] {
  const { node } = surveyed;
  const { name } = node.metadata;
  const describe = `see \`kubectl describe node ${shellWord(name)}\`, and the log of its kubelet`;
  const hasFullDisk = reportedDiskFindings(surveyed).some(({ code }) => code === 'disk-full');
  const present = listNodeTroubles(node)
    .filter(({ type }) => !(type === 'DiskPressure' && hasFullDisk))
    .map(({ type = '', message, reason }) => {
      const remedy = Object.hasOwn(conditionRemedies, type) ? conditionRemedies[type] : undefined;
      return about(node, 'node-condition', `node ${name} has ${type}: ${message ?? reason ?? ''}`, remedy ?? describe);
    });
  if (isReady(node)) return present;
  const why = explainUnreadyNode(node);
  return [about(node, 'node-not-ready', `node ${name} is not Ready: ${why}`, describe), ...present];
}

function kubeletFindings({ node, answer, portProblem }: SurveyedNode): readonly Finding[] {
  if (!isReady(node)) return [];
  const { name } = node.metadata;
  const unchecked = (why: string, remedy: string): Finding =>
    about(node, 'not-checked', `did not check the disks, the pod network and the rules of ${name}: ${why}`, remedy);
  const unreachable = (why: string, remedy: string): Finding =>
    about(
      node,
      'kubelet-unreachable',
      `the kubelet of ${name} can't be reached (${why}), so logs, exec and metrics fail`,
      remedy,
    );
  const openPort = `open TCP port ${kubeletPortOf(node)} of ${internalAddressOf(node)} for the servers`;
  const blocked = portProblem === undefined ? [] : [unreachable(portProblem, openPort)];
  switch (answer.type) {
    case 'report':
      return blocked;
    case 'foreign':
      return [...blocked, unchecked("its kubelet is not Flotilla's", 'watch that node with your own monitoring')];
    case 'forbidden':
      return [
        ...blocked,
        unchecked(
          'you are not allowed to query its kubelet',
          "run `flotilla status` on a server, or with an administrator's kubeconfig",
        ),
      ];
    case 'failed': {
      const remedy = `see whether ${name} is overloaded, and read the log of its kubelet; if a firewall is in the way, ${openPort}`;
      return [
        ...(blocked.length > 0 ? blocked : [unreachable(answer.reason, remedy)]),
        unchecked('its kubelet did not answer', 'fix that first'),
      ];
    }
  }
}
