/** Checks that each Service leads to pods, and connects through each published port. */
import {
  type Finding,
  type Ingress,
  type KubeObject,
  type NetworkPolicy,
  type Node,
  type Pod,
  type Service,
  type ServicePort,
  type StatusReport,
  compileLabelSelector,
  cronJobs,
  daemonSets,
  deployments,
  ingresses,
  isReady,
  isTerminating,
  matchesLabels,
  networkPolicies,
  nodes,
  pods,
  replicationControllers,
  requirementsOfMap,
  serviceLabel,
  services,
  statefulSets,
} from '@flotilla/api';
import {
  type FindWarning,
  findServiceProblem,
  hasSelector,
  isBackendPort,
  isServing,
  selectPods,
} from '@flotilla/api/explanations';
import { keyOf, unlessNotFound } from '@flotilla/api-client';
import { createPacer, timeoutSignal } from '@flotilla/base';
import { counted, findingAbout, mergeReports } from './checks.ts';
import { getDocument, withConnection } from './get-document.ts';
import { type Visit, groupBy, hasSettled, takeFairly } from './inventory.ts';
import { limitNotes, policyPortNotes } from './mistake-notes.ts';
import { type PortReport, isPortReport, maxPortsPerNode, probePort } from './port-probes.ts';
import {
  type Hop,
  findTargetPort,
  leadsToMysql,
  planHostPortHops,
  planLocalHops,
  planMachineHops,
  planPodHops,
  tcpPortsOf,
} from './service-paths.ts';
import { hasOwnKubelet } from './survey-nodes.ts';

/** The objects of a Service's namespace that decide how it is tested. */
interface Neighborhood {
  readonly pods: readonly Pod[];
  readonly ingresses: readonly Ingress[];
  readonly policies: readonly NetworkPolicy[];
  /** The workloads' names, with the labels of their pod templates. */
  readonly templates: readonly Pick<KubeObject, 'metadata'>[];
}

interface Cluster {
  readonly clusterType: Visit['clusterType'];
  /** The nodes whose kubelets can probe. */
  readonly nodes: readonly Node[];
  readonly findWarning: FindWarning;
  readonly nowMs: number;
}

interface Plan {
  readonly object: Service | Pod;
  /** A problem that shows without connecting. */
  readonly problem?: string;
  readonly hops: readonly Hop[];
  /** True if nothing publishes the Service. One open port per pod is then enough, because charts declare optional ports. */
  readonly isInternal?: boolean;
  /** True if a published port is left out because it leads to MySQL. */
  readonly hasMysql?: boolean;
  readonly policies?: readonly NetworkPolicy[];
}

/** The outcome of a hop: the reason if it failed, and whether a program of the connecting node has the port. */
type Tried = Hop & { readonly reason: string | undefined; readonly isBound: boolean };

const maxServices = 500;
/** How long a local cluster's proxy needs to give up on a backend that refuses connections, or that drops them. */
const lingerMs = { refused: 100, dropped: 2_500 };

export async function checkServices(visit: Visit): Promise<StatusReport> {
  const { list, clusterType, clock } = visit;
  const [all, allPods, allNodes, findWarning, neighborhoodOf] = await Promise.all([
    list(services),
    list(pods),
    list(nodes),
    visit.readWarnings(),
    readNeighborhoods(visit),
  ]);
  const probing = allNodes.filter(
    (node) => isReady(node) && hasOwnKubelet(node) && node.metadata.annotations?.['kwok.x-k8s.io/node'] === undefined,
  );
  const cluster = { clusterType, nodes: probing, findWarning, nowMs: clock.wallMs() };
  const taken = takeFairly(all, maxServices, (one) => one);
  const plans: Plan[] = allPods
    .filter(isServing)
    .map((pod) => ({ object: pod, hops: planHostPortHops(pod) }))
    .filter(({ hops }) => hops.length > 0);
  const notes: string[] = [];
  const pace = createPacer(clock);
  for (const service of taken) {
    const near = neighborhoodOf(service);
    plans.push(planService(service, near, cluster));
    const pod = near.policies.length > 0 && selectPods(service, near.pods).find(isServing);
    if (pod) notes.push(...policyPortNotes(service, pod, findIsolatingPolicies(service, near)));
    // Matching selectors takes long in a large cluster, and the checks may be running in an API server.
    await pace();
  }
  const outcomes = await tryHops(plans, probing, visit);
  const reports = plans.map(async (plan) => {
    const tried = plan.hops.flatMap((hop) => outcomes.get(hop) ?? []);
    const report = judgePlan(plan, tried, findWarning);
    return report.findings.length > 0 && (await hasPodLeft(plan, tried, visit)) ? { findings: [] } : report;
  });
  const published = new Set(
    [...outcomes.keys()].filter(({ type }) => type === 'published').map(({ target }) => target),
  );
  const checked = [...counted(taken.length, 'Service'), ...counted(published.size, 'published port')];
  const untried = plans.flatMap(({ hops }) => hops).length - outcomes.size;
  const hasUdp = all.some((one) => isPublished(one) && one.spec.ports?.some(({ protocol }) => protocol === 'UDP'));
  const skipped = [
    ...counted(all.length - taken.length, 'more Service'),
    ...counted(untried, 'TCP port').map((ports) => `${ports} that no node has probed`),
    ...(plans.some(({ hasMysql }) => hasMysql) ? ['MySQL ports'] : []),
    ...(hasUdp ? ['UDP ports'] : []),
  ];
  return mergeReports([
    { findings: [], checked, skipped, notes: limitNotes(notes, 'NetworkPolicies') },
    ...(await Promise.all(reports)),
  ]);
}

const isPublished = ({ spec }: Service): boolean => spec.type === 'LoadBalancer' || spec.type === 'NodePort';

export async function readNeighborhoods({ list }: Visit): Promise<(object: KubeObject) => Neighborhood> {
  const [allPods, allIngresses, policies, allCronJobs, ...workloads] = await Promise.all([
    list(pods),
    list(ingresses),
    list(networkPolicies),
    list(cronJobs),
    list(deployments),
    list(statefulSets),
    list(daemonSets),
    list(replicationControllers),
  ]);
  const templates = [
    ...workloads.flat(),
    ...allCronJobs.map(({ metadata, spec }) => ({ metadata, spec: spec.jobTemplate.spec })),
  ].map(({ metadata, spec }) => ({ metadata: { ...metadata, labels: spec?.template?.metadata?.labels } }));
  const index = <T extends Pick<KubeObject, 'metadata'>>(all: readonly T[]) => {
    const groups = groupBy(all, ({ metadata }) => metadata.namespace);
    return ({ metadata }: KubeObject): readonly T[] => groups.get(metadata.namespace) ?? [];
  };
  const [podsOf, ingressesOf, policiesOf, templatesOf] = [
    index(allPods),
    index(allIngresses),
    index(policies),
    index(templates),
  ];
  return (one) => ({
    pods: podsOf(one),
    ingresses: ingressesOf(one),
    policies: policiesOf(one),
    templates: templatesOf(one),
  });
}

/** Returns the NetworkPolicies that restrict who may connect to a Service's pods. */
export function findIsolatingPolicies(service: Service, near: Neighborhood): readonly NetworkPolicy[] {
  const pod = selectPods(service, near.pods).find(isServing);
  return near.policies.filter(
    ({ spec }) =>
      pod &&
      spec.policyTypes?.includes('Ingress') &&
      matchesLabels(compileLabelSelector(spec.podSelector ?? {}), pod.metadata.labels),
  );
}

export function planService(service: Service, near: Neighborhood, cluster: Cluster): Plan {
  const { spec, status } = service;
  const idle = { object: service, hops: [] };
  if (isTerminating(service)) return idle;
  if (spec.type === 'LoadBalancer' && !status?.loadBalancer?.ingress?.length) {
    const why = cluster.findWarning(service, /./);
    if (why === undefined && !hasSettled(service, cluster.nowMs)) return idle;
    // With the policy Local, a Service has addresses only while it has ready pods.
    if (spec.externalTrafficPolicy !== 'Local' || selectPods(service, near.pods).some(isServing))
      return {
        ...idle,
        problem: `has no external address: ${why ?? `no load balancer of the class ${spec.loadBalancerClass ?? 'default'} has assigned one`}`,
      };
  }
  // The endpoints of a Service without a selector may be anywhere. Only the ingress controller's are known.
  if (!hasSelector(service))
    return keyOf(service) === 'kube-system/flotilla-ingress' && hasSettled(service, cluster.nowMs)
      ? { ...idle, hops: planMachineHops(service, cluster.nodes, []) }
      : idle;
  const exposed = isPublished(service) ? tcpPortsOf(service) : findIngressPorts(service, near);
  const isInternal = exposed.length === 0 && !isPublished(service);
  const ports = isInternal ? tcpPortsOf(service) : exposed;
  const problem = findServiceProblem(service, near.pods, ports);
  if (problem?.type === 'no-pod') {
    // An internal Service may well wait for its pods, unless a workload of its name shows which pods were meant.
    const expectsPods = !isInternal || near.templates.some(({ metadata }) => metadata.name === service.metadata.name);
    return expectsPods && !isScaledDown(service, near) ? { ...idle, problem: problem.text } : idle;
  }
  const ready = selectPods(service, near.pods).filter(
    (pod) => isServing(pod) && cluster.nodes.some(({ metadata }) => metadata.name === pod.spec.nodeName),
  );
  // The check of the workloads reports the pods that are not ready.
  if (ready.length === 0) return idle;
  if (problem?.type === 'unknown-port' && (!isInternal || problem.ports.length === ports.length))
    return { ...idle, problem: problem.text };
  const hasMysql = ports.some((port) => leadsToMysql(port, ready));
  // One open port is enough for an internal Service, and that may be MySQL's.
  if (isInternal)
    return hasMysql ? idle : { ...idle, isInternal, hops: planPodHops(ports, findDoubtfulPods(service, ready)) };
  const probed = ports.filter((port) => !leadsToMysql(port, ready));
  const planOuter = (): readonly Hop[] => {
    // The URLs of a local cluster don't say which port of the Service they lead to.
    if (cluster.clusterType === 'local') return hasMysql ? [] : planLocalHops(service);
    return planMachineHops({ ...service, spec: { ...spec, ports: probed } }, cluster.nodes, ready);
  };
  const outer = isPublished(service) && !spec.loadBalancerSourceRanges?.length ? planOuter() : [];
  return {
    ...idle,
    hasMysql,
    hops: [...planPodHops(probed, ready), ...outer],
    policies: findIsolatingPolicies(service, near),
  };
}

function findIngressPorts(service: Service, near: Neighborhood): readonly ServicePort[] {
  const used = near.ingresses
    .flatMap(({ spec }) => [
      spec.defaultBackend,
      ...(spec.rules ?? []).flatMap(({ http }) => http?.paths ?? []).map(({ backend }) => backend),
    ])
    .flatMap((backend) => (backend?.service?.name === service.metadata.name ? backend.service : []));
  return tcpPortsOf(service).filter((port) => used.some((backend) => isBackendPort(port, backend)));
}

/** True if a workload or a controller would create the Service's pods when they are wanted. */
function isScaledDown({ metadata, spec }: Service, { templates }: Neighborhood): boolean {
  const selector = requirementsOfMap(spec.selector).filter(
    ({ key }) => !/^(statefulset|apps)\.kubernetes\.io\//.test(key),
  );
  const isManaged = (metadata.ownerReferences ?? []).length > 0 || selector.some(({ key }) => key === serviceLabel);
  return isManaged || templates.some((template) => matchesLabels(selector, template.metadata.labels));
}

/** Returns the pods of an internal Service, except those whose readiness probe vouches for a port that it targets. */
function findDoubtfulPods(service: Service, ready: readonly Pod[]): readonly Pod[] {
  const isSpared = (pod: Pod, port: ServicePort): boolean =>
    pod.spec.containers.some(({ ports = [], readinessProbe }) =>
      ports.some(({ containerPort }) => containerPort === findTargetPort(pod, port) && readinessProbe !== undefined),
    );
  const isHandWritten = !service.metadata.ownerReferences?.length && service.spec.clusterIP !== 'None';
  return isHandWritten ? ready.filter((pod) => !tcpPortsOf(service).some((port) => isSpared(pod, port))) : [];
}

/** Returns the outcomes of the hops that were tried. A kubelet that does not answer is left to the check of the nodes. */
async function tryHops(
  plans: readonly Plan[],
  probing: readonly Node[],
  visit: Visit,
): Promise<ReadonlyMap<Hop, Tried>> {
  const outcomes = new Map<Hop, Tried>();
  const byNode = groupBy(
    plans.flatMap((plan) => plan.hops.map((hop) => ({ plan, hop }))),
    ({ hop }) => hop.from,
  );
  const take = (node: string | undefined) =>
    takeFairly(byNode.get(node) ?? [], maxPortsPerNode, ({ plan }) => plan.object);
  const here = take(undefined).map(async ({ plan, hop }) => {
    const reason = await probePort(hop.target, visit, plan.policies?.length ? lingerMs.dropped : lingerMs.refused);
    outcomes.set(hop, { ...hop, reason, isBound: false });
  });
  const onNodes = probing.map(async ({ metadata: { name } }) => {
    const hops = take(name).map(({ hop }) => hop);
    const report = hops.length > 0 ? await askKubelet(name, hops, visit) : undefined;
    if (!report) return;
    for (const hop of hops) {
      const reason = report.failures.find(({ target }) => target === hop.target)?.reason;
      outcomes.set(hop, { ...hop, reason, isBound: report.bound.includes(hop.target) });
    }
  });
  await Promise.allSettled([...here, ...onNodes]);
  return outcomes;
}

async function askKubelet(node: string, hops: readonly Hop[], visit: Visit): Promise<PortReport | undefined> {
  const leftMs = Math.max(1, visit.probesEndMs - visit.clock.monotonicMs());
  const targets = [...new Set(hops.map(({ target }) => target))];
  const path = `/api/v1/nodes/${node}/proxy/flotilla/report?connect=${targets.join()}&timeoutMs=${Math.round(leftMs * 0.7)}`;
  const signal = AbortSignal.any([visit.signal, timeoutSignal(leftMs)]);
  const document = await withConnection(visit.access, (connection) =>
    getDocument(connection, path, { signal, maxBytes: 256 << 10 }),
  );
  return document.type === 'found' && isPortReport(document.value) ? document.value : undefined;
}

/** True if a pod that failed has stopped serving during the probes, as in a rollout. */
async function hasPodLeft({ object }: Plan, tried: readonly Tried[], { api, signal }: Visit): Promise<boolean> {
  const failed = tried.find(({ type, reason }) => type === 'pod' && reason !== undefined);
  if (!failed) return false;
  const pod = await unlessNotFound(
    api.resource(pods).get({ namespace: object.metadata.namespace, name: failed.owner }, { signal }),
  );
  return !pod || !isServing(pod);
}

/** Reports the failed hop that is nearest to the pods, because it explains those before it. */
export function judgePlan(
  { object, problem, isInternal = false, policies = [] }: Plan,
  tried: readonly Tried[],
  findWarning: FindWarning,
): StatusReport {
  const found = (code: Finding['code'], text: string, remedy?: string): StatusReport => ({
    findings: [findingAbout(object, code, text, remedy)],
  });
  if (problem !== undefined) return found('service-failing', problem);
  // A machine that has not tried its own port may be down, which says nothing about its firewall.
  const isConclusive = (hop: Tried): boolean =>
    hop.type !== 'firewall' || tried.some(({ type, target }) => type === 'published' && target === hop.target);
  const isOptional = (hop: Tried): boolean =>
    isInternal && tried.some(({ owner, reason }) => owner === hop.owner && reason === undefined);
  const failed = tried.filter((hop) => hop.reason !== undefined && isConclusive(hop) && !isOptional(hop));
  const [pod, published, firewall] = ['pod', 'published', 'firewall'].map((type) =>
    failed.find((hop) => hop.type === type),
  );
  if (pod)
    return found(
      'service-failing',
      `leads to ${pod.target}, where the ready pod ${pod.owner} accepts no connection (${pod.reason})`,
      "correct the target port, or make the application listen at that port of the pod's address, not only on localhost",
    );
  const taken = tried.find(({ type, isBound }) => type === 'published' && isBound);
  if (taken && findWarning(object, /^PortInUse$/) !== undefined)
    return found(
      'port-unreachable',
      `is not served at ${taken.target}, because another program on ${taken.owner} has taken the port`,
      'stop that program, which `ss -ltnp` shows there; the port is served again 30 s later',
    );
  const hop = published ?? firewall;
  if (!hop) return { findings: [] };
  const where = `can't be reached at ${hop.target} on ${hop.owner}`;
  if (policies.some(({ spec }) => spec.ingress?.some(({ from }) => from?.some(({ ipBlock }) => ipBlock))))
    return { findings: [], skipped: ['ports that a NetworkPolicy opens only to certain addresses'] };
  if (policies.length > 0)
    return found(
      'service-failing',
      `${where} (${hop.reason})${describePolicies(policies)}`,
      'allow visitors in a NetworkPolicy, and open the port in the firewall',
    );
  if (published)
    return found(
      'port-unreachable',
      `${where} (${hop.reason})`,
      "fix the other findings first, and see the Service's Events, the firewall and the log of the proxy",
    );
  const blocked = findingAbout(
    object,
    'port-unreachable',
    `${where} from ${hop.from} (${hop.reason}), although it answers locally`,
    `open that TCP port in the firewall of ${hop.owner}, for visitors and for the other machines`,
  );
  return { findings: [{ ...blocked, blockedAt: `node/${hop.owner}` }] };
}

export function describePolicies(policies: readonly NetworkPolicy[]): string {
  return policies.length === 0
    ? ''
    : `, and the NetworkPolicy ${policies.map(({ metadata }) => metadata.name).join(', ')} isolates its pods`;
}
