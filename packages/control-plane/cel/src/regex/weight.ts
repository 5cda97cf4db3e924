/**
 * Estimates the cost of compiling a regular expression, its weight, from its source. A short pattern can be heavy:
 * `a{1000}` becomes a thousand instructions, each of which takes a few microseconds and a few hundred bytes.
 */

/**
 * Flags, quoted text, an escape, a class, a repetition count, or one character. An unclosed token extends to the end,
 * so nothing is scanned twice.
 */
const token =
  /\(\?[imsU-]*\)|\\Q.*?(?:\\E|$)|\\[pPx]\{[^}]*\}?|\\[pP]?.|\[\^?\]?(?:\[:\^?[a-z]+:\]|\\.|[^\]])*\]?|\{(\d+)(?:,(\d*))?\}|./gsu;
const isEmpty = /^(?:\(\?|\\Q\\E|[*+?])/u;
/** A Unicode class, such as `\pL`, has hundreds of ranges. */
const unicodeClassWeight = 40;
/** The engine copies a class for each repetition only in a pattern of fewer instructions. In a larger pattern the repetitions share the class. */
const classCopiesMax = 1000;
/** The engine visits each character of a range if the pattern ignores case. */
const foldedRangeWeight = 3000;
/** The engine rejects a larger repetition count. */
const countMax = 1000;

const occurrences = (text: string, pattern: RegExp): number => text.match(pattern)?.length ?? 0;

const unicodeClasses = (text: string): number => occurrences(text, /\\p/giu);

/** The total weight of all tokens, multiplied by their repetition counts. */
function repeatedWeight(source: string, classWeight: number): number {
  /** The weight so far at the start of each open group. */
  const starts: number[] = [];
  let weight = 0;
  /** The weight of the part that a count would repeat. */
  let last = 0;
  for (const [text, least, most] of source.matchAll(token)) {
    // A count after flags, an empty quotation or `*` applies to the preceding token.
    if (isEmpty.test(text)) continue;
    if (least === undefined) {
      if (text === '(') starts.push(weight);
      const own = text.startsWith('\\Q') ? text.length : 1 + classWeight * unicodeClasses(text);
      weight += own;
      last = text === ')' ? weight - (starts.pop() ?? 0) : own;
    } else {
      const count = Math.min(Math.max(Number(least), Number(most ?? 0), 1), countMax);
      weight += last * (count - 1);
      last *= count;
      if (weight > Number.MAX_SAFE_INTEGER) return Infinity;
    }
  }
  return weight;
}

/** Roughly the number of instructions, and at least the length of the source. */
export function patternWeight(source: string): number {
  const weight = Math.min(
    repeatedWeight(source, unicodeClassWeight),
    repeatedWeight(source, 0) + unicodeClassWeight * (unicodeClasses(source) + classCopiesMax),
  );
  const wideRanges = /\(\?[msU]*i/u.test(source) ? occurrences(source, /-(?:\\x\{|\P{ASCII})/gu) : 0;
  return source.length + weight + wideRanges * foldedRangeWeight;
}

/**
 * Whether a search stops soon after its match, at most as many characters later as the pattern has instructions. That
 * holds for a pattern without alternation in which only the last token repeats without limit, such as `[a-z][a-z0-9]*`.
 * In `aaaa`, `a*b|a` scans to the end for each `a`.
 */
export function stopsNearMatch(source: string): boolean {
  const tokens = Array.from(source.matchAll(token), ([text]) => text);
  const last = tokens.findLastIndex((text) => text !== ')');
  return tokens.every((text, index) => text !== '|' && (index === last || !/^(?:[*+]|\{\d+,\})$/u.test(text)));
}
