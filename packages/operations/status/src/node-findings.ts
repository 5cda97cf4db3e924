/** Derives findings about each node from its conditions and its kubelet's report. */
import { type Finding, type FindingCode, type Node, findCondition, internalAddressOf, isReady } from '@flotilla/api';
import { isStarved } from '@flotilla/api-client/renewal';
import type { CheckContext } from './checks.ts';
import { diskFindings } from './disks.ts';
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
    ...alive.flatMap((one) => [...conditionFindings(one), ...kubeletFindings(one)]),
    ...networkFindings({ ...survey, nodes: alive.filter(({ node }) => isReady(node)) }, clusterType),
  ];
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
    return about(node, 'node-silent', `node ${name} has stopped reporting`, `run \`flotilla node start ${name}\``);
  if (isUp === true) {
    const cause = `node ${name} has stopped reporting, although its machine answers`;
    const remedy = `run \`flotilla status\` on ${name}: Flotilla is stopped or overloaded there, or can't reach TCP port 6443 of the servers`;
    return about(node, 'node-silent', cause, remedy);
  }
  const remedy = `check its power and its network; if the machine is gone for good, run \`flotilla node remove ${name}\``;
  return isUp === false
    ? about(node, 'node-down', `node ${name} is down: its machine does not answer`, remedy)
    : about(node, 'node-silent', `node ${name} has stopped reporting`, remedy);
}

function reportedDiskFindings({ node, answer }: SurveyedNode): readonly Finding[] {
  return answer.type === 'report' ? answer.report.disks.flatMap((disk) => diskFindings(node.metadata.name, disk)) : [];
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
  const describe = `see \`kubectl describe node ${name}\`, and the log of its kubelet`;
  const hasFullDisk = reportedDiskFindings(surveyed).some(({ code }) => code === 'disk-full');
  // For every condition except Ready, the status True means a problem.
  const present = (node.status?.conditions ?? [])
    .filter(({ type, status }) => type !== 'Ready' && status === 'True' && !(type === 'DiskPressure' && hasFullDisk))
    .map(({ type, message, reason }) => {
      const remedy = Object.hasOwn(conditionRemedies, type) ? conditionRemedies[type] : undefined;
      return about(node, 'node-condition', `node ${name} has ${type}: ${message ?? reason ?? ''}`, remedy ?? describe);
    });
  if (isReady(node)) return present;
  const ready = findCondition(node, 'Ready');
  const why = ready ? (ready.message ?? ready.reason ?? '') : 'its kubelet has not reported yet';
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
