/** Gives plain YAML scalars their types. Each format does that as the program that defined it does. */
import { parseExactJson, toJsonNumber } from '../exact-json.ts';

/** Returns the value of a scalar that has neither quotes nor a tag. A string is returned unchanged. */
export type ScalarRules = (text: string) => unknown;

const nullPattern = /^(?:~|null|Null|NULL|)$/;
const booleanPattern = /^(?:(true|True|TRUE)|false|False|FALSE)$/;
const oldBooleanPattern = /^(?:([yY]|[yY]es|YES|[oO]n|ON)|[nN]|[nN]o|NO|[oO]ff|OFF)$/;
const floatPattern = /^[-+]?(?:\.\d+|\d+(?:\.\d*)?)(?:e[-+]?\d+)?$/i;
const nonFinitePattern = /^(?:[-+]?\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN))$/;

function matchBoolean(text: string, pattern = booleanPattern): boolean | undefined {
  const match = pattern.exec(text);
  return match ? match[1] !== undefined : undefined;
}

/** Keeps the text of every scalar. */
export const textScalars: ScalarRules = (text) => (nullPattern.test(text) ? null : text);

/** The rules of YAML 1.2, for Flotilla's own configs: `yes` is a string, and `0777` is decimal. */
export const coreScalars: ScalarRules = (text) =>
  floatPattern.test(text) || /^0(?:o[0-7]+|x[\da-fA-F]+)$/.test(text)
    ? Number(text)
    : (matchBoolean(text) ?? textScalars(text));

/** The rules of Go's `yaml.v3`, which Compose uses: `yes` is a string, and `0777` is octal. Integers are bigints. */
export const goScalars: ScalarRules = (text) => parseGoNumber(text) ?? matchBoolean(text) ?? textScalars(text);

/** The rules of Kubernetes, Helm and etcd: `yes` is a boolean, and `0777` is octal. Dates stay strings, and large integers are bigints. */
export const kubernetesScalars: ScalarRules = (text) => {
  if (nonFinitePattern.test(text)) return Number(text.replace(/\.inf/i, 'Infinity'));
  const value = matchBoolean(text, oldBooleanPattern) ?? goScalars(text);
  // Go converts YAML to JSON, in which a float such as 1e18 has only digits, and so becomes an integer.
  if (typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER) return parseExactJson(String(value));
  return typeof value === 'bigint' ? toJsonNumber(value) : value;
};

function parseGoNumber(text: string): bigint | number | undefined {
  if (!/^[-+.\d]/.test(text)) return undefined;
  const digits = text.replaceAll('_', '');
  const [, sign, whole] = /^([-+]?)(0x[\da-f]+|0o?[0-7]+|0b[01]+|0|[1-9]\d*)$/i.exec(digits) ?? [];
  if (whole !== undefined && whole.length < 70) {
    const value = BigInt(whole.replace(/^0(?=\d)/, '0o'));
    if (value < 2n ** 64n) return sign === '-' ? -value : value;
  }
  return floatPattern.test(digits) && Number.isFinite(Number(digits)) ? Number(digits) : undefined;
}
