/**
 * Transcripts of writes and what Kubernetes answers to them (its own strategies, level 1.36: `kubernetes/` records them). One file a group
 * of kinds, one kind after the other:
 *
 *     create {"kind":"ReplicaSet",…}     an object, and what the server fills in, a field a line
 *       spec.replicas = 1
 *     with {"spec":{"replicas":-1}}      the same with a change, a merge patch, and why it is refused, or what else is filled in
 *       spec.replicas: Invalid value: -1: must be greater than or equal to 0
 *     update {…}                         a change of what was created; the answer is what the server makes of what was sent
 *     status {…}                         a change through the status endpoint; likewise `approval`, `ephemeralcontainers` and `resize`
 *     given {…}                          later changes start from the created object with this change, which nobody checks
 *     get {…}                            the columns in which kubectl shows the created object, changed as if somebody had
 *
 * Long values have a short form. `{a×300}` in a text is 300 times `a`. `[ITEM,"×33"]` is a list of 33 items, and `{"KEY×33":VALUE}` is a map of
 * 33 entries; a `#` in the item or key is the number of the copy.
 *
 * `ours: WHY` begins our own answer where we differ on purpose.
 */
import { applyMergePatch } from '@flotilla/api';
import { expanded, shortened } from './repetition.ts';

export type Json = Readonly<Record<string, unknown>>;
type Subresource = 'status' | 'approval' | 'ephemeralcontainers' | 'resize';
export type Verb = 'create' | 'with' | 'update' | 'given' | 'get' | Subresource;

export interface Step {
  /** Comments and empty lines before it. */
  readonly preface: readonly string[];
  readonly verb: Verb;
  readonly body: Json;
  readonly answer: readonly string[];
  readonly own?: { readonly why: string; readonly answer: readonly string[] };
}

export type Answer =
  | { readonly object: Json }
  | { readonly problems: readonly string[] }
  | { readonly cells: readonly string[] };

/** The side that answers: this package, or Kubernetes. */
export interface Answerer {
  create(object: Json): Answer | Promise<Answer>;
  update(object: Json, old: Json, subresource: '' | Subresource): Answer | Promise<Answer>;
  get(object: Json): Answer | Promise<Answer>;
}

const stepLine = /^(create|with|update|given|get|status|approval|ephemeralcontainers|resize) (\{.*\})$/u;

export function parseTranscript(text: string): readonly Step[] {
  const steps: Step[] = [];
  let preface: string[] = [];
  for (const line of text.trimEnd().split('\n')) {
    const last = steps.at(-1);
    const [, verb, body] = stepLine.exec(line) ?? [];
    const [, why] = /^ours: (.*)$/u.exec(line) ?? [];
    if (verb !== undefined && body !== undefined) {
      steps.push({ preface, verb: verb as Verb, body: JSON.parse(body) as Json, answer: [] });
      preface = [];
    } else if (last && why !== undefined) {
      steps[steps.length - 1] = { ...last, own: { why, answer: [] } };
    } else if (last && line.startsWith('  ')) {
      const said = line.slice(2);
      const { own } = last;
      steps[steps.length - 1] = own
        ? { ...last, own: { ...own, answer: [...own.answer, said] } }
        : { ...last, answer: [...last.answer, said] };
    } else if (line === '' || line.startsWith('#')) {
      preface.push(line);
    } else {
      throw new Error(`not a line of a transcript: ${line}`);
    }
  }
  return steps;
}

export function formatTranscript(steps: readonly Step[]): string {
  const indented = (lines: readonly string[]): readonly string[] => lines.map((line) => `  ${line}`);
  const lines = steps.flatMap(({ preface, verb, body, answer, own }) => [
    ...preface,
    `${verb} ${JSON.stringify(body)}`,
    ...indented(answer),
    ...(own ? [`ours: ${own.why}`, ...indented(own.answer)] : []),
  ]);
  return `${lines.join('\n')}\n`;
}

/** These fields differ between servers and calls, and say nothing about the rules. */
const incidental =
  /^metadata\.(?:uid|creationTimestamp|resourceVersion|managedFields|namespace)\b|(?:creationTimestamp|TransitionTime|lastUpdateTime)$/u;

/** `spec.containers[0].image` → `"node"`, for all that is no object or list, or an empty one. */
function leavesOf(value: unknown, path = ''): readonly (readonly [path: string, value: string])[] {
  if (value === undefined || value === null) return [];
  if (typeof value !== 'object') return [[path, JSON.stringify(value)]];
  const children = Array.isArray(value)
    ? value.map((item, index) => [`${path}[${index}]`, item] as const)
    : Object.entries(value).map(([key, item]) => [path === '' ? key : `${path}.${key}`, item] as const);
  return children.length === 0 ? [[path, JSON.stringify(value)]] : children.flatMap(([at, item]) => leavesOf(item, at));
}

/** Go leaves these out or writes them, as its types happen to be. */
const nothing = new Set(['""', '0', 'false', '{}', '[]']);

function differences(sent: Json, made: Json): readonly string[] {
  const before = new Map(leavesOf(sent));
  const after = new Map(leavesOf(made));
  const added = [...after].filter(([path, value]) => before.get(path) !== value && !nothing.has(value));
  const removed = [...before].filter(([path, value]) => !after.has(path) && !nothing.has(value));
  return [...added.map(([path, value]) => `${path} = ${value}`), ...removed.map(([path]) => `${path} is gone`)]
    .filter((line) => !incidental.test(line.split(' ')[0] ?? ''))
    .toSorted();
}

function linesOf(sent: Json, answer: Answer): readonly string[] {
  if ('cells' in answer) return answer.cells;
  if ('object' in answer) return differences(sent, answer.object);
  // The lines after the first one are a difference in Go's notation.
  return [...new Set(answer.problems.map((problem) => problem.split('\n')[0] ?? ''))].toSorted();
}

/** The answers to all steps. An update starts from what the same answerer created. */
export async function answersTo(steps: readonly Step[], answerer: Answerer): Promise<readonly (readonly string[])[]> {
  const answers: (readonly string[])[] = [];
  let sent: Json = {};
  let created: Json = {};
  let stored: Json = {};
  let filledIn: readonly string[] = [];
  for (const { verb, body } of steps) {
    const change = expanded(body) as Json;
    if (verb === 'given') {
      stored = applyMergePatch(created, change) as Json;
      answers.push([]);
      continue;
    }
    if (verb === 'create') sent = change;
    const object = applyMergePatch(verb === 'with' || verb === 'create' ? sent : stored, change) as Json;
    const answer = await ask(object, verb, { answerer, stored });
    const lines = linesOf(object, answer).map(shortened);
    if (verb === 'create') {
      created = 'object' in answer ? answer.object : {};
      stored = created;
      filledIn = lines;
    }
    const news = verb === 'with' ? lines.filter((line) => !filledIn.includes(line)) : lines;
    answers.push(news.length === 0 ? ['accepted'] : news);
  }
  return answers;
}

function ask(
  object: Json,
  verb: Exclude<Verb, 'given'>,
  { answerer, stored }: { readonly answerer: Answerer; readonly stored: Json },
): Answer | Promise<Answer> {
  switch (verb) {
    case 'create':
    case 'with':
      return answerer.create(object);
    case 'update':
      return answerer.update(object, stored, '');
    case 'status':
    case 'approval':
    case 'ephemeralcontainers':
    case 'resize':
      return answerer.update(object, stored, verb);
    case 'get':
      return answerer.get(object);
  }
}
