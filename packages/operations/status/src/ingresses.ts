/** Connects through each route of each Ingress as far as its backend, and reads the certificates that visitors get. */
import { isIP } from 'node:net';
import {
  type Finding,
  type Ingress,
  type IngressBackend,
  type IngressBlock,
  type IngressClass,
  type Node,
  type Service,
  type StatusReport,
  explainUnservedIngress,
  findIngressBlocks,
  judgeIngressAnnotations,
  findIngressClass,
  ingressClasses,
  ingresses,
  internalAddressOf,
  isReady,
  isTerminating,
  nodes,
  ownIngresses,
  services,
} from '@flotilla/api';
import { type FindWarning, hasSelector, resolveBackend } from '@flotilla/api/explanations';
import { keyOf } from '@flotilla/api-client';
import { isOwnAddress } from '@flotilla/base';
import { counted, findingAbout, mergeReports } from './checks.ts';
import { type EntryPoint, fetchCertificate, foreignAnswer, judgeCertificate, sendProbe } from './ingress-probes.ts';
import { type Visit, hasSettled, takeFairly } from './inventory.ts';
import { findLastingFailure, noAnswer } from './port-probes.ts';
import { isExcludedFromBalancers } from './service-paths.ts';
import { describePolicies, findIsolatingPolicies, readNeighborhoods } from './services.ts';

interface Route {
  readonly isRegex?: boolean;
  readonly ingress: Ingress;
  readonly host: string;
  readonly path: string;
  readonly backend: IngressBackend;
}

type Entrance = EntryPoint & { readonly subject: string };

const limits = { routes: 200, certificates: 100, entryPoints: 20 };
/** Stands for any host, for the label of a wildcard, and for a path that no rule matches. */
const unusedName = 'flotilla-status-probe';

const addressesOf = ({ status }: Ingress) => status?.loadBalancer?.ingress ?? [];

export async function checkIngresses(visit: Visit): Promise<StatusReport> {
  const { list, clock } = visit;
  const all = (await list(ingresses)).filter((one) => !isTerminating(one));
  if (all.length === 0) return { findings: [] };
  const [classes, allNodes, findWarning] = await Promise.all([list(ingressClasses), list(nodes), visit.readWarnings()]);
  const own = ownIngresses(all, classes);
  const blocks = findIngressBlocks(own, await list(services));
  const unblocked = own.filter((one) => !blocks.has(one));
  const served = unblocked.filter((one) => addressesOf(one).length > 0);
  const entrances =
    visit.clusterType === 'local' ? findLocalEntrances(served) : await findMachineEntrances(served, allNodes);
  // All entry points lead to the same routes, so those are tried through the first one that answers.
  let visiting: Promise<StatusReport> | undefined;
  const reports = await Promise.all(
    entrances.slice(0, limits.entryPoints).map(async (entrance) => {
      const finding = await ping(entrance, visit);
      return finding ? { findings: [finding] } : (visiting ??= visitIngresses(served, entrance, visit));
    }),
  );
  const skipped = [
    ...counted(all.length - own.length, 'Ingress').map((count) => `${count} of another class`),
    ...counted(unblocked.length - (visiting ? served.length : 0), 'Ingress').map(
      (count) => `${count} without a reachable address`,
    ),
  ];
  return mergeReports([
    { findings: ingressFindings(all, classes, { blocks, findWarning, nowMs: clock.wallMs() }), skipped },
    ...reports,
  ]);
}

/** Returns a finding for each Ingress that is blocked, or that no controller serves. */
function ingressFindings(
  all: readonly Ingress[],
  classes: readonly IngressClass[],
  {
    blocks,
    findWarning,
    nowMs,
  }: { readonly blocks: ReadonlyMap<Ingress, IngressBlock>; readonly findWarning: FindWarning; readonly nowMs: number },
): readonly Finding[] {
  const own = new Set(ownIngresses(all, classes));
  return all.flatMap((ingress): Finding | [] => {
    const block = blocks.get(ingress);
    if (block) return { code: 'ingress-blocked', subject: `ingress/${keyOf(ingress)}`, ...block };
    if (addressesOf(ingress).length > 0) return [];
    const unserved = (why: string): Finding => findingAbout(ingress, 'ingress-failing', `is not served: ${why}`);
    // Other controllers need not publish an address.
    if (!own.has(ingress))
      return findIngressClass(ingress, classes) ? [] : unserved(explainUnservedIngress(ingress, classes));
    const why = findWarning(ingress, /Conflict|ListenFailed|StatusNotWritten/);
    if (why !== undefined) return unserved(why);
    return hasSettled(ingress, nowMs)
      ? unserved('the ingress controller has given it no address; see `flotilla addons list`')
      : [];
  });
}

function findLocalEntrances(served: readonly Ingress[]): readonly Entrance[] {
  return served
    .slice(0, 1)
    .flatMap(addressesOf)
    .flatMap(({ ip: address = '127.0.0.1', ports: [http, https] = [] }) =>
      address.startsWith('127.') && http && https
        ? { address, httpPort: http.port, httpsPort: https.port, subject: 'cluster' }
        : [],
    );
}

/**
 * Returns the Ready nodes whose cluster address is published. Public addresses are often unreachable from inside, so
 * this machine's own address stands in for them, unless they belong to another load balancer.
 */
async function findMachineEntrances(served: readonly Ingress[], all: readonly Node[]): Promise<readonly Entrance[]> {
  const published = served.flatMap(addressesOf);
  const candidates = all
    .filter((node) => isReady(node) && !isExcludedFromBalancers(node))
    .map((node) => ({
      address: internalAddressOf(node) ?? '',
      httpPort: 80,
      httpsPort: 443,
      subject: `node/${node.metadata.name}`,
    }))
    .filter(({ address }) => isIP(address) !== 0);
  const listed = candidates.filter(({ address }) => published.some(({ ip }) => ip === address));
  if (listed.length > 0 || !published.some(({ ports }) => ports)) return listed;
  const areOwn = await Promise.all(candidates.map(({ address }) => isOwnAddress(address)));
  return candidates.filter((_, index) => areOwn[index]);
}

async function ping(entrance: Entrance, visit: Visit): Promise<Finding | undefined> {
  const reason = await findLastingFailure(
    async (signal) => ((await sendProbe(entrance, undefined, signal)) === 'pong' ? undefined : foreignAnswer),
    visit,
  );
  return reason === undefined ? undefined : unreachableFinding(entrance, entrance.httpPort, reason);
}

function unreachableFinding({ address, subject }: Entrance, port: number, reason: string): Finding {
  const why = reason === noAnswer ? 'no answer, so the controller hangs or a firewall drops the packets' : reason;
  const remedy =
    reason === foreignAnswer
      ? `stop the program that listens at port ${port} there`
      : "see the ingress controller's log, whether its add-on is enabled, and whether the port is open; if its process hangs, kill it, and it restarts";
  return {
    code: 'port-unreachable',
    subject,
    cause: `visitors do not reach the ingress controller at ${address}:${port}: ${why}`,
    remedy,
  };
}

async function visitIngresses(served: readonly Ingress[], entrance: Entrance, visit: Visit): Promise<StatusReport> {
  const routes = served.flatMap(listRoutes);
  const certificates = served.flatMap((ingress) =>
    (ingress.spec.tls ?? []).flatMap(
      ({ secretName, hosts = ingress.spec.rules?.flatMap(({ host }) => host ?? []) ?? [] }) =>
        secretName ? hosts.filter((host) => isIP(host) === 0).map((host) => ({ ingress, host, secretName })) : [],
    ),
  );
  const tried = {
    routes: takeFairly(routes, limits.routes, ({ ingress }) => ingress),
    certificates: takeFairly(certificates, limits.certificates, ({ ingress }) => ingress),
  };
  const found = await Promise.all([
    ...tried.routes.map((route) => tryRoute(route, entrance, visit)),
    ...tried.certificates.map((certificate) => tryCertificate(certificate, entrance, visit)),
  ]);
  return {
    findings: found.filter((one) => typeof one === 'object'),
    checked: [...counted(tried.routes.length, 'Ingress route'), ...counted(tried.certificates.length, 'certificate')],
    skipped: [
      ...(found.includes('skipped') ? ['external backends that this machine does not reach'] : []),
      ...counted(routes.length - tried.routes.length, 'more Ingress route'),
      ...counted(certificates.length - tried.certificates.length, 'more certificate'),
    ],
  };
}

function listRoutes(ingress: Ingress): readonly Route[] {
  const { rules = [], defaultBackend } = ingress.spec;
  const { usesRegex = false } = judgeIngressAnnotations(ingress).settings;
  const routes = rules.flatMap(({ host, http }) =>
    (http?.paths ?? []).map(({ path, pathType, backend }) => ({
      ingress,
      host: host || '*',
      path: path || '/',
      isRegex: usesRegex && pathType !== 'Exact',
      backend,
    })),
  );
  if (!defaultBackend || routes.some(({ path }) => path === '/')) return routes;
  return [...routes, { ingress, host: rules[0]?.host || '*', path: `/${unusedName}`, backend: defaultBackend }];
}

async function tryRoute(
  { ingress, host, path, isRegex = false, backend }: Route,
  entrance: Entrance,
  visit: Visit,
): Promise<Finding | 'skipped' | undefined> {
  const failing = (why: string, remedy?: string): Finding =>
    findingAbout(ingress, 'ingress-failing', `fails for ${host}${path.replace(unusedName, '')}: ${why}`, remedy);
  const near = (await visit.list(services)).filter(({ metadata }) => metadata.namespace === ingress.metadata.namespace);
  const resolved = resolveBackend(backend.service, near);
  if (resolved.type !== 'found') return failing(resolved.why, resolved.remedy);
  const { service } = resolved;
  const reason = await findLastingFailure(async (signal) => {
    const result = await sendProbe(entrance, { host: host.replace('*', unusedName), path, isRegex }, signal);
    // Without ready pods, the Service is scaled to zero, or the checks of Services and workloads name the cause.
    const isIdle = result === 'no-endpoints' && hasSelector(service);
    return result === 'connected' || isIdle ? undefined : result;
  }, visit);
  if (reason === undefined) return undefined;
  const warning = (await visit.readWarnings())(ingress, /BackendRefused|Conflict/);
  // A laptop that is offline reaches no external backend.
  if (service.spec.type === 'ExternalName' && visit.clusterType === 'local' && warning === undefined) return 'skipped';
  return failing(warning ?? (await explainProbe(reason, service, visit)));
}

async function explainProbe(reason: string, service: Service, visit: Visit): Promise<string> {
  const { name } = service.metadata;
  if (reason === 'no-endpoints') return `its Service ${name} has no endpoints`;
  if (reason === 'hung') return `the endpoints of its Service ${name} accept connections, but do not answer`;
  if (reason !== 'unreachable' && reason !== noAnswer) return `the ingress controller does not serve it (${reason})`;
  const policies = findIsolatingPolicies(service, (await readNeighborhoods(visit))(service));
  const failure = reason === noAnswer ? 'gets no answer from' : "can't connect to";
  return `the ingress controller ${failure} ${service.spec.externalName ?? 'any endpoint'} of the Service ${name}${describePolicies(policies)}`;
}

async function tryCertificate(
  { ingress, host, secretName }: Pick<Route, 'ingress' | 'host'> & { readonly secretName: string },
  entrance: Entrance,
  visit: Visit,
): Promise<Finding | undefined> {
  const name = host.replace('*', unusedName);
  let problem: string | undefined;
  const reason = await findLastingFailure(async (signal) => {
    const certificate = await fetchCertificate(entrance, name, signal);
    return (problem = certificate ? judgeCertificate(certificate, name, visit.clock.wallMs()) : 'is missing');
  }, visit);
  if (reason === undefined) return undefined;
  if (problem === undefined) return unreachableFinding(entrance, entrance.httpsPort, reason);
  const remedy = `put a valid certificate into the Secret ${secretName}, or see why its issuer does not`;
  return findingAbout(ingress, 'ingress-certificate', `presents a certificate for ${host} that ${problem}`, remedy);
}
