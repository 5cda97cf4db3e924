/**
 * Rewrites `facts/fields.tsv` from the Go types of a Kubernetes release:
 *
 *     node scripts/update-facts.js "$(go env GOMODCACHE)" 1.37.4
 *
 * The table's own section headings say which Go packages are read, so to add a group version, add its heading first.
 * Only names, types, protobuf numbers and markers are taken. `gofmt` has formatted the sources, so lines are enough to
 * parse them.
 */
import { readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const [moduleCache, release] = process.argv.slice(2);
const table = new URL('../facts/fields.tsv', import.meta.url);

/** The module of each group whose types are not in `k8s.io/api`. */
const modules = {
  meta: 'apimachinery',
  apiextensions: 'apiextensions-apiserver',
  apiregistration: 'kube-aggregator',
  metrics: 'metrics',
  custom_metrics: 'metrics',
  external_metrics: 'metrics',
};

/** The sections of which only some types are needed. The others would take the plain names of served types. */
const neededTypes = {
  'scheduling/v1beta1': /^(?!PriorityClass)/,
  'scheduling/v1alpha3': /^(WorkloadPodGroup|TopologyConstraint)/,
};

/** The markers that say whether a field is required, what its default is, and how it merges. */
const keptMarker =
  /^\+(optional|required|default|listType|listMapKey|mapType|structType|union|unionDiscriminator)(=|$)/;

function sourceOf(section) {
  const module = modules[section.split('/')[0]];
  const root = join(moduleCache, 'k8s.io', `${module ?? 'api'}@${release.replace(/^1/, 'v0')}`);
  const directory = join(root, module ? 'pkg/apis' : '', section);
  const files = readdirSync(directory).filter((name) => /^(?!.*(generated|_test|swagger)).*\.go$/.test(name));
  return files.map((name) => readFileSync(join(directory, name), 'utf8')).join('\n');
}

function markersIn(comment) {
  return comment
    .split('\n')
    .map((line) => line.replace(/^\s*\/\/\s*/, '').trim())
    .filter((line) => keptMarker.test(line))
    .map((marker) => marker.replaceAll(' ', ''));
}

function line(cells, markers) {
  return [...cells, ...(markers.length > 0 ? [markers.join(' ')] : [])].join('\t');
}

function fieldLine([, comment, declaration, tags]) {
  const tag = (name) => new RegExp(`\\b${name}:"([^"]*)"`).exec(tags)?.[1];
  const [name, ...options] = (tag('json') ?? '').split(',');
  const words = declaration.trim().split(/\s+/);
  const markers = [
    ...options.filter((option) => option.startsWith('omit')),
    ...['patchStrategy', 'patchMergeKey'].filter(tag).map((key) => `${key}=${tag(key)}`),
    ...markersIn(comment),
  ];
  const number = /^\w+,(\d+)/.exec(tag('protobuf') ?? '')?.[1] ?? '-';
  return line([`  ${name || '(inline)'}`, words.at(-1).replace('interface{}', 'any'), number], markers);
}

function structs(source) {
  const struct = /((?:^(?:\/\/.*)?\n)*)^type ([A-Z]\w*) struct ?\{(?:\}|.*\n((?:(?:\t.*)?\n)*)\})/gm;
  const field = /((?:^\t\/\/.*\n)*)^\t([^/`\n]+)`(.*)`/gm;
  return [...source.matchAll(struct)].map(([, comment, name, body = '']) => [
    name,
    [line([name], markersIn(comment)), ...[...body.matchAll(field)].map(fieldLine)].join('\n'),
  ]);
}

function aliases(source) {
  return [...source.matchAll(/^type ([A-Z]\w*) (?:= )?(?!struct|interface|func)(\S+)$/gm)].map(([, name, base]) => {
    const constant = new RegExp(`^(?:\\t|const )\\w+ +${name} += "(.*?)"`, 'gm');
    const values = [...source.matchAll(constant)].map(([, value]) => value);
    return [name, `${name} = ${base}${values.length > 0 ? `\t${values.join(' | ')}` : ''}`];
  });
}

function sortedByName(entries) {
  return entries.toSorted(([a], [b]) => (a < b ? -1 : 1)).map(([, text]) => text);
}

function sectionText(section) {
  const source = sourceOf(section);
  const lines = [structs(source), aliases(source)].flatMap((entries) =>
    sortedByName(entries.filter(([name]) => neededTypes[section]?.test(name) ?? true)),
  );
  return [`# ${section}`, ...lines, ''].join('\n');
}

const old = readFileSync(table, 'utf8');
const header = old.slice(0, old.indexOf('\n\n') + 1).replace(/level [\d.]+:/, `level ${release}:`);
const sections = [...old.matchAll(/^# (\w+\/v\w+)$/gm)].map(([, section]) => section);
writeFileSync(table, [header, ...sections.map(sectionText)].join('\n'));
