/**
 * A simple reference model of scheduling, written directly from the Kubernetes documentation with plain objects, full
 * scans and no caching. The real scheduler must produce the same results.
 */
import type {
  LabelSelector,
  Namespace,
  Node,
  NodeSelectorTerm,
  Pod,
  PodAffinityTerm,
  Taint,
  TopologySpreadConstraint,
} from '@flotilla/api';
import { volumeScore, volumesFit } from './volume-model.ts';

export interface Placed {
  readonly pod: Pod;
  readonly node: string;
}

export interface PlainCluster {
  readonly nodes: readonly Node[];
  readonly placed: readonly Placed[];
  readonly namespaces: readonly Namespace[];
}

type Labels = Readonly<Record<string, string>>;

interface Expression {
  readonly key: string;
  readonly operator: string;
  readonly values?: readonly string[] | undefined;
}

const labelsOf = (object: Node | Pod | Namespace | undefined): Labels => object?.metadata.labels ?? {};

function holds({ key, operator, values = [] }: Expression, labels: Labels): boolean {
  const value = labels[key];
  if (operator === 'In') return value !== undefined && values.includes(value);
  if (operator === 'NotIn') return value === undefined || !values.includes(value);
  return operator === 'Exists' ? value !== undefined : value === undefined;
}

function selects(selector: LabelSelector | undefined, labels: Labels): boolean {
  if (!selector) return false;
  const plain = Object.entries(selector.matchLabels ?? {}).every(([key, value]) => labels[key] === value);
  return plain && (selector.matchExpressions ?? []).every((expression) => holds(expression, labels));
}

const termMatches = ({ matchExpressions = [] }: NodeSelectorTerm, node: Node): boolean =>
  matchExpressions.length > 0 && matchExpressions.every((expression) => holds(expression, labelsOf(node)));

const millis = (cpu: string | undefined): number =>
  cpu === undefined ? 0 : cpu.endsWith('m') ? Number(cpu.slice(0, -1)) : Number(cpu) * 1000;
const mebibytes = (memory: string | undefined): number => Number((memory ?? '0Mi').replace('Mi', ''));

interface Amounts {
  readonly cpu: number;
  readonly memory: number;
}

/**
 * Returns a pod's CPU and memory requests, with scoring defaults if `assumed` is true. It reads only the first
 * container, because generated pods have just one.
 */
function requestsOf({ spec }: Pod, { assumed }: { readonly assumed: boolean }): Amounts {
  const { cpu, memory } = spec.containers[0]?.resources?.requests ?? {};
  return {
    cpu: cpu === undefined && assumed ? 100 : millis(cpu),
    memory: memory === undefined && assumed ? 200 : mebibytes(memory),
  };
}

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);

const tolerated = ({ spec }: Pod, taint: Pick<Taint, 'key' | 'value' | 'effect'>): boolean =>
  (spec.tolerations ?? []).some(
    ({ key = '', operator = 'Equal', value = '', effect = '' }) =>
      (effect === '' || effect === taint.effect) &&
      (key === taint.key || (key === '' && operator === 'Exists')) &&
      (operator === 'Exists' || value === (taint.value ?? '')),
  );

const isHard = ({ effect }: Taint): boolean => effect !== 'PreferNoSchedule';

export class SlowModel {
  readonly #cluster: PlainCluster;

  constructor(cluster: PlainCluster) {
    this.#cluster = cluster;
  }

  fits(pod: Pod, node: Node): boolean {
    return (
      this.#isOpen(pod, node) &&
      this.#matchesNode(pod, node) &&
      this.#hasRoom(pod, node) &&
      this.#reachesVolumes(pod, node) &&
      this.#isSpread(pod, node) &&
      this.#hasRightNeighbors(pod, node)
    );
  }

  /** Returns the total score of each node in `fitting`. */
  totals(pod: Pod, fitting: readonly Node[]): readonly number[] {
    const parts = [
      { weight: 3, scores: this.#taintScores(pod, fitting) },
      { weight: 2, scores: this.#nodeAffinityScores(pod, fitting) },
      { weight: 1, scores: fitting.map((node) => this.#leastAllocated(pod, node)) },
      { weight: 1, scores: fitting.map((node) => volumeScore(pod, node)) },
      { weight: 2, scores: this.#spreadScores(pod, fitting) },
      { weight: 2, scores: this.#podAffinityScores(pod, fitting) },
      { weight: 1, scores: fitting.map((node) => this.#balance(pod, node)) },
      { weight: 1, scores: fitting.map((node) => this.#imageScore(pod, node)) },
    ];
    return fitting.map((_node, i) => sum(parts.map(({ weight, scores }) => weight * (scores[i] ?? 0))));
  }

  #podsOn(node: Node): readonly Pod[] {
    return this.#cluster.placed.filter((one) => one.node === node.metadata.name).map(({ pod }) => pod);
  }

  #isOpen(pod: Pod, node: Node): boolean {
    const cordon = { key: 'node.kubernetes.io/unschedulable', effect: 'NoSchedule' };
    if (node.spec?.unschedulable === true && !tolerated(pod, cordon)) return false;
    return (node.spec?.taints ?? []).filter(isHard).every((taint) => tolerated(pod, taint));
  }

  #matchesNode({ spec }: Pod, node: Node): boolean {
    const required = spec.affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution;
    const plain = Object.entries(spec.nodeSelector ?? {}).every(([key, value]) => labelsOf(node)[key] === value);
    return plain && (!required || required.nodeSelectorTerms.some((term) => termMatches(term, node)));
  }

  #hasRoom(pod: Pod, node: Node): boolean {
    const others = this.#podsOn(node);
    const { cpu, memory, pods } = node.status?.allocatable ?? {};
    const own = requestsOf(pod, { assumed: false });
    const used = (resource: keyof Amounts): number =>
      sum(others.map((other) => requestsOf(other, { assumed: false })[resource]));
    const portOf = ({ spec }: Pod): number => spec.containers[0]?.ports?.[0]?.hostPort ?? 0;
    return (
      others.length < Number(pods) &&
      (own.cpu === 0 || used('cpu') + own.cpu <= millis(cpu)) &&
      (own.memory === 0 || used('memory') + own.memory <= mebibytes(memory)) &&
      (portOf(pod) === 0 || !others.some((other) => portOf(other) === portOf(pod)))
    );
  }

  #reachesVolumes(pod: Pod, node: Node): boolean {
    if (!pod.spec.volumes) return true;
    return volumesFit(pod, node, { onNode: this.#podsOn(node), inCluster: this.#cluster.placed.map((one) => one.pod) });
  }

  #counted(pod: Pod, { labelSelector }: TopologySpreadConstraint, node: Node): number {
    return this.#podsOn(node).filter(
      (other) =>
        other.metadata.namespace === pod.metadata.namespace &&
        other.metadata.deletionTimestamp === undefined &&
        selects(labelSelector, labelsOf(other)),
    ).length;
  }

  #takesPart(pod: Pod, { nodeAffinityPolicy, nodeTaintsPolicy }: TopologySpreadConstraint, node: Node): boolean {
    if (nodeAffinityPolicy !== 'Ignore' && !this.#matchesNode(pod, node)) return false;
    return (
      nodeTaintsPolicy !== 'Honor' || (node.spec?.taints ?? []).filter(isHard).every((taint) => tolerated(pod, taint))
    );
  }

  #constraints({ spec }: Pod, kind: string): readonly TopologySpreadConstraint[] {
    return (spec.topologySpreadConstraints ?? []).filter(({ whenUnsatisfiable }) => whenUnsatisfiable === kind);
  }

  #isSpread(pod: Pod, node: Node): boolean {
    const constraints = this.#constraints(pod, 'DoNotSchedule');
    const isLabeled = (one: Node): boolean => constraints.every(({ topologyKey }) => topologyKey in labelsOf(one));
    if (!isLabeled(node)) return false;
    return constraints.every((constraint) => {
      const { topologyKey, maxSkew, minDomains = 1, labelSelector } = constraint;
      const counts = new Map<string, number>();
      for (const one of this.#cluster.nodes) {
        const domain = labelsOf(one)[topologyKey];
        if (domain === undefined || !isLabeled(one) || !this.#takesPart(pod, constraint, one)) continue;
        counts.set(domain, (counts.get(domain) ?? 0) + this.#counted(pod, constraint, one));
      }
      const least = counts.size < minDomains || counts.size === 0 ? 0 : Math.min(...counts.values());
      const here = counts.get(labelsOf(node)[topologyKey] ?? '') ?? 0;
      return here + (selects(labelSelector, labelsOf(pod)) ? 1 : 0) - least <= maxSkew;
    });
  }

  /** Returns true if an affinity term of the pod `owner` selects the pod `other`. */
  #means(term: PodAffinityTerm, owner: Pod, other: Pod): boolean {
    const { namespace = '' } = other.metadata;
    const { namespaces = [], namespaceSelector, labelSelector } = term;
    const own = namespaces.length === 0 && !namespaceSelector;
    const named = own ? [owner.metadata.namespace] : namespaces;
    const found = this.#cluster.namespaces.find(({ metadata }) => metadata.name === namespace);
    if (!named.includes(namespace) && !selects(namespaceSelector, labelsOf(found))) return false;
    return selects(labelSelector, labelsOf(other));
  }

  /** Returns the pods that are in the same topology domain as `node`, for the term's topology key. */
  #near({ topologyKey }: PodAffinityTerm, node: Node): readonly Pod[] {
    const domain = labelsOf(node)[topologyKey];
    if (domain === undefined) return [];
    return this.#cluster.nodes
      .filter((one) => labelsOf(one)[topologyKey] === domain)
      .flatMap((one) => this.#podsOn(one));
  }

  #hasRightNeighbors(pod: Pod, node: Node): boolean {
    const required = 'requiredDuringSchedulingIgnoredDuringExecution';
    const near = pod.spec.affinity?.podAffinity?.[required] ?? [];
    const away = pod.spec.affinity?.podAntiAffinity?.[required] ?? [];
    const isFriend = (other: Pod): boolean => near.every((term) => this.#means(term, pod, other));
    if (near.some(({ topologyKey }) => !(topologyKey in labelsOf(node)))) return false;
    if (!near.every((term) => this.#near(term, node).some(isFriend))) {
      const isFirst = this.#cluster.nodes.every((one) =>
        near.every((term) => !(term.topologyKey in labelsOf(one)) || !this.#podsOn(one).some(isFriend)),
      );
      if (!isFirst || !isFriend(pod)) return false;
    }
    if (away.some((term) => this.#near(term, node).some((other) => this.#means(term, pod, other)))) return false;
    return this.#cluster.placed.every(({ pod: other }) =>
      (other.spec.affinity?.podAntiAffinity?.[required] ?? []).every(
        (term) => !this.#means(term, other, pod) || !this.#near(term, node).includes(other),
      ),
    );
  }

  #taintScores(pod: Pod, nodes: readonly Node[]): readonly number[] {
    const counts = nodes.map(
      ({ spec }) => (spec?.taints ?? []).filter((taint) => !isHard(taint) && !tolerated(pod, taint)).length,
    );
    const most = Math.max(0, ...counts);
    return counts.map((count) => (most === 0 ? 100 : 100 - Math.floor((100 * count) / most)));
  }

  #nodeAffinityScores({ spec }: Pod, nodes: readonly Node[]): readonly number[] {
    const preferred = spec.affinity?.nodeAffinity?.preferredDuringSchedulingIgnoredDuringExecution ?? [];
    const raw = nodes.map((node) =>
      sum(preferred.map(({ preference, weight }) => (termMatches(preference, node) ? weight : 0))),
    );
    const most = Math.max(0, ...raw);
    return raw.map((score) => (most === 0 ? 0 : Math.floor((100 * score) / most)));
  }

  #leastAllocated(pod: Pod, node: Node): number {
    const { cpu, memory } = node.status?.allocatable ?? {};
    const capacity: Amounts = { cpu: millis(cpu), memory: mebibytes(memory) };
    const pods = [...this.#podsOn(node), pod];
    const scores = (['cpu', 'memory'] as const).flatMap((resource) => {
      const all = capacity[resource];
      const used = sum(pods.map((one) => requestsOf(one, { assumed: true })[resource]));
      return all === 0 ? [] : [used > all ? 0 : Math.floor(((all - used) * 100) / all)];
    });
    return scores.length === 0 ? 0 : Math.floor(sum(scores) / scores.length);
  }

  #balance(pod: Pod, node: Node): number {
    const own = requestsOf(pod, { assumed: false });
    if (own.cpu === 0 && own.memory === 0) return 0;
    const there = this.#podsOn(node);
    return Math.floor(75 + (this.#evenness([...there, pod], node) - this.#evenness(there, node)) / 2);
  }

  #evenness(pods: readonly Pod[], node: Node): number {
    const { cpu, memory } = node.status?.allocatable ?? {};
    const capacity: Amounts = { cpu: millis(cpu), memory: mebibytes(memory) };
    const fractions = (['cpu', 'memory'] as const).flatMap((resource) => {
      const used = sum(pods.map((one) => requestsOf(one, { assumed: false })[resource]));
      return capacity[resource] === 0 ? [] : [Math.min(1, used / capacity[resource])];
    });
    const [first = 0, second = first] = fractions;
    return Math.floor((1 - Math.abs(first - second) / 2) * 100);
  }

  #imageScore({ spec }: Pod, node: Node): number {
    const { image = '' } = spec.containers[0] ?? {};
    const name = image.includes(':') ? image : `${image}:latest`;
    const bytesOn = ({ status }: Node): number =>
      status?.images?.find(({ names }) => names?.includes(name))?.sizeBytes ?? 0;
    const { nodes } = this.#cluster;
    const mebibytesThere = (bytesOn(node) * (nodes.filter((one) => bytesOn(one) > 0).length / nodes.length)) / 2 ** 20;
    return Math.floor((100 * (Math.min(1000, Math.max(23, mebibytesThere)) - 23)) / (1000 - 23));
  }

  #spreadScores(pod: Pod, nodes: readonly Node[]): readonly number[] {
    const constraints = this.#constraints(pod, 'ScheduleAnyway');
    if (constraints.length === 0) return nodes.map(() => 0);
    const isLabeled = (one: Node): boolean => constraints.every(({ topologyKey }) => topologyKey in labelsOf(one));
    const scored = nodes.filter(isLabeled);
    const raw = nodes.map((node) => {
      if (!isLabeled(node)) return undefined;
      const parts = constraints.map((constraint) => {
        const { topologyKey, maxSkew } = constraint;
        const domain = labelsOf(node)[topologyKey];
        const isHost = topologyKey === 'kubernetes.io/hostname';
        const members = this.#cluster.nodes.filter(
          (one) => labelsOf(one)[topologyKey] === domain && isLabeled(one) && this.#takesPart(pod, constraint, one),
        );
        const count = isHost
          ? this.#counted(pod, constraint, node)
          : sum(members.map((one) => this.#counted(pod, constraint, one)));
        const domains = isHost ? scored.length : new Set(scored.map((one) => labelsOf(one)[topologyKey])).size;
        return count * Math.log(domains + 2) + maxSkew - 1;
      });
      return Math.round(sum(parts));
    });
    const counted = raw.filter((score) => score !== undefined);
    const most = Math.max(0, ...counted);
    const least = Math.min(...counted);
    return raw.map((score) => {
      if (score === undefined) return 0;
      return most === 0 ? 100 : Math.floor((100 * (most + least - score)) / most);
    });
  }

  #podAffinityScores(pod: Pod, nodes: readonly Node[]): readonly number[] {
    const preferred = 'preferredDuringSchedulingIgnoredDuringExecution';
    const weightedOf = ({ spec }: Pod) => [
      ...(spec.affinity?.podAffinity?.[preferred] ?? []),
      ...(spec.affinity?.podAntiAffinity?.[preferred] ?? []).map((one) => ({ ...one, weight: -one.weight })),
    ];
    const raw = nodes.map((node) => {
      const ours = weightedOf(pod).map(
        ({ podAffinityTerm: term, weight }) =>
          weight * this.#near(term, node).filter((other) => this.#means(term, pod, other)).length,
      );
      const theirs = this.#cluster.placed.flatMap(({ pod: other }) => {
        const hard = other.spec.affinity?.podAffinity?.requiredDuringSchedulingIgnoredDuringExecution ?? [];
        const terms = [...weightedOf(other), ...hard.map((podAffinityTerm) => ({ podAffinityTerm, weight: 1 }))];
        return terms.map(({ podAffinityTerm: term, weight }) =>
          this.#means(term, other, pod) && this.#near(term, node).includes(other) ? weight : 0,
        );
      });
      return sum([...ours, ...theirs]);
    });
    const least = Math.min(...raw);
    const range = Math.max(...raw) - least;
    return raw.map((score) => (range === 0 ? 0 : Math.floor(100 * ((score - least) / range))));
  }
}
