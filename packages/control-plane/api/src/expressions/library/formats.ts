/**
 * Kubernetes' CEL format library. For example, `format.dns1123Label().validate(self.name)` returns an optional list of
 * errors.
 */
import {
  type CostModel,
  type Functions,
  hasKind,
  createList,
  memberOverload,
  none,
  one,
  opaqueType,
  createOptional,
  parameters,
  parseTimestamp,
  perCharacter,
  globalOverload,
  scaleRange,
  costSizeOf,
  types,
} from '@flotilla/cel';
import {
  dns1035LabelProblems,
  dnsLabelProblems,
  dnsSubdomainProblems,
  labelValueProblems,
  qualifiedNameProblems,
} from '../../validation/names.ts';
import { isUrl } from './urls.ts';

const { string } = parameters;

interface Format {
  readonly problems: (text: string) => readonly string[];
  /** Length of the equivalent regular expression, which determines the cost of a validation. */
  readonly patternSize: number;
}

const formatType = opaqueType<Format>('kubernetes.NamedFormat');

const unless =
  (message: string, test: (text: string) => boolean) =>
  (text: string): readonly string[] =>
    test(text) ? [] : [message];

/** Adapts a name check so that it validates a name prefix, which may end with a hyphen. */
const asPrefix =
  (problems: Format['problems']): Format['problems'] =>
  (text) =>
    problems(text.replace(/.-$/su, 'a'));

const uuid = /^[0-9a-f]{8}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{12}$/iu;
const base64 = /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/u;
const isTime = (text: string): boolean => hasKind(parseTimestamp(text.toUpperCase()), 'timestamp');

const formats: Readonly<Record<string, Format>> = {
  dns1123Label: { problems: dnsLabelProblems, patternSize: 30 },
  dns1123Subdomain: { problems: dnsSubdomainProblems, patternSize: 60 },
  dns1035Label: { problems: dns1035LabelProblems, patternSize: 30 },
  qualifiedName: { problems: qualifiedNameProblems, patternSize: 60 },
  dns1123LabelPrefix: { problems: asPrefix(dnsLabelProblems), patternSize: 30 },
  dns1123SubdomainPrefix: { problems: asPrefix(dnsSubdomainProblems), patternSize: 60 },
  dns1035LabelPrefix: { problems: asPrefix(dns1035LabelProblems), patternSize: 30 },
  labelValue: { problems: labelValueProblems, patternSize: 40 },
  uri: { problems: unless('invalid URI', isUrl), patternSize: 1103 },
  uuid: { problems: unless('does not match the UUID format', (text) => uuid.test(text)), patternSize: 82 },
  byte: { problems: unless('invalid base64', (text) => text !== '' && base64.test(text)), patternSize: 84 },
  date: { problems: unless('invalid date', (text) => isTime(`${text}T00:00:00Z`)), patternSize: 77 },
  datetime: { problems: unless('invalid datetime', isTime), patternSize: 77 },
};

/** The pattern length that the static cost estimate assumes, because the actual format is not known until run time. */
const estimatedPatternSize = 128;
const perPatternCharacter = 0.25;

const validating: CostModel = {
  estimate: ([, text]) => ({
    cost: scaleRange(
      scaleRange(text?.size ?? { min: 0, max: 0 }, perCharacter),
      estimatedPatternSize * perPatternCharacter,
    ),
  }),
  actual([format = null, text = null]) {
    const size = formatType.accepts(format) ? formatType.contentOf(format).patternSize : 0;
    return Math.ceil((1 + costSizeOf(text)) * perCharacter) * Math.ceil(size * perPatternCharacter);
  },
};

const named = new Map(Object.entries(formats).map(([name, format]) => [name, formatType.make(format, name)]));

export const formatFunctions: Functions = new Map([
  ...Array.from(
    named,
    ([name, format]) =>
      [`format.${name}`, [globalOverload({ takes: [], gives: formatType.type, run: () => format })]] as const,
  ),
  [
    'format.named',
    [
      globalOverload({
        takes: [string],
        gives: types.optional(formatType.type),
        cost: one,
        run: ([name]) => createOptional(named.get(name)),
      }),
    ],
  ],
  [
    'validate',
    [
      memberOverload({
        takes: [formatType, string],
        gives: types.optional(types.list(types.string)),
        cost: validating,
        run([format, text]) {
          const problems = formatType.contentOf(format).problems(text);
          return problems.length === 0 ? none : createOptional(createList(problems));
        },
      }),
    ],
  ],
]);
