/**
 * Validates the string formats, such as `date-time` or `ipv4`, that a CRD's schema may specify. Unknown formats are
 * ignored, and the client that writes the CRD gets a warning.
 */
import { isIPv4, isIPv6 } from 'node:net';
import { matchesPattern } from '@flotilla/cel';
import { type JsonSchema, allowedTypes } from '../schema/json-schema.ts';

type Check = (text: string) => boolean;

function like(pattern: RegExp): Check {
  return (text) => pattern.test(text);
}

const hostnamePattern =
  '^([a-zA-Z0-9\\p{S}\\p{L}]((-?[a-zA-Z0-9\\p{S}\\p{L}]{0,62})?)|([a-zA-Z0-9\\p{S}\\p{L}](([a-zA-Z0-9-\\p{S}\\p{L}]{0,61}[a-zA-Z0-9\\p{S}\\p{L}])?)(\\.)){1,}([a-zA-Z\\p{L}]){2,63})$';

function isHostname(text: string): boolean {
  const isShort = Buffer.byteLength(text) <= 255 && text.split('.').every((part) => Buffer.byteLength(part) <= 63);
  return isShort && matchesPattern(hostnamePattern, text);
}

/** Returns true for a dotted IPv4 address. Leading zeros are accepted, for backward compatibility in Kubernetes. */
function isDotted(text: string): boolean {
  return isIPv4(text.replace(/(^|\.)0+(?=\d)/gu, '$1'));
}

function isAddress6(text: string): boolean {
  return isIPv6(text) && !text.includes('%');
}

function isRange(text: string): boolean {
  const [, address = '', length = ''] = /^([^/]+)\/(\d{1,3})$/u.exec(text) ?? [];
  if (length === '') return false;
  return isDotted(address) ? Number(length) <= 32 : isAddress6(address) && Number(length) <= 128;
}

/**
 * Returns true for a MAC address of 6, 8 or 20 bytes, written as `00:00:5e:00:53:01`, `00-00-…` or `0000.5e00.5301`.
 */
function isHardwareAddress(text: string): boolean {
  const bytes = text.replace(/[:.-]/gu, '').length / 2;
  const isWritten = /^[\da-f]{2}([:-])(?:[\da-f]{2}\1)*[\da-f]{2}$|^[\da-f]{4}(?:\.[\da-f]{4})+$/iu.test(text);
  return isWritten && [6, 8, 20].includes(bytes);
}

/** Returns true if the string is a valid HTTP request target, such as an absolute URL or an absolute path. */
function isUri(text: string): boolean {
  if (text === '' || /\p{Cc}|%(?![\da-f]{2})/iu.test(text)) return false;
  if (text === '*' || text.startsWith('/')) return true;
  const [, rest] = /^[a-z][a-z\d+.-]*:(.*)$/isu.exec(text) ?? [];
  if (rest === undefined) return false;
  const [, host = ''] = /^\/\/(?:[^/?#]*@)?([^/?#]*)/u.exec(rest) ?? [];
  return /^(?:\[[^\]]*\]|[^\s:[\]<>"]*)(?::\d*)?$/u.test(host);
}

const atom = "[\\w!#$%&'*+/=?^`{|}~\\x{80}-\\x{10ffff}-]+";
const mailbox = `(?:${atom}(?:\\.${atom})*|"(?:[^"\\\\]|\\\\.)*")@(?:${atom}(?:\\.${atom})*|\\[[^\\]]*\\])`;
const mailAddress = `^\\s*(?:${mailbox}|(?:[^<>@]*)<${mailbox}>)\\s*$`;

function isDate(text: string): boolean {
  const date = /^\d{4}-\d{2}-\d{2}$/u.test(text) ? new Date(`${text}T00:00:00Z`) : new Date(NaN);
  return !Number.isNaN(date.getTime()) && date.toISOString().startsWith(text);
}

function isDateTime(text: string): boolean {
  const [date = '', time] = text.toLowerCase().split('t');
  const [, hours = '', minutes = '', seconds = ''] =
    /^(\d{2}):(\d{2}):(\d{2})(?:.\d+)?(?:z|[+-]\d{2}:\d{2})$/su.exec(time ?? '') ?? [];
  return hours !== '' && isDate(date) && hours <= '23' && minutes <= '59' && seconds <= '59';
}

const goDuration = /^[+-]?(?:0|(?:(?:\d+(?:\.\d*)?|\.\d+)(?:ns|us|µs|μs|ms|s|m|h))+)$/u;
const wordedUnit = /^(?:ns|nano.*|us|µs|micro.*|ms|milli.*|s|sec.*|m|min.*|h|hr|hour.*|d|day.*|w|wk|week.*)$/iu;

function isDuration(text: string): boolean {
  return (
    goDuration.test(text) || [...text.matchAll(/\d\s*([a-zµ]+)/giu)].some(([, unit = '']) => wordedUnit.test(unit))
  );
}

function uuid(version: string, variant: string): Check {
  return like(
    new RegExp(`^[\\da-f]{8}-?[\\da-f]{4}-?${version}[\\da-f]{3}-?${variant}[\\da-f]{3}-?[\\da-f]{12}$`, 'iu'),
  );
}

const hex = '[\\da-f]';

function isIsbn10(text: string): boolean {
  const digits = text.replace(/[\s-]+/gu, '');
  if (!/^(?:\d{9}X|\d{10})$/u.test(digits)) return false;
  const values = Array.from(digits, (digit) => (digit === 'X' ? 10 : Number(digit)));
  return values.reduce((sum, value, index) => sum + value * (index + 1), 0) % 11 === 0;
}

function isIsbn13(text: string): boolean {
  const digits = text.replace(/[\s-]+/gu, '');
  if (!/^\d{13}$/u.test(digits)) return false;
  return (
    Array.from(digits).reduce((sum, digit, index) => sum + Number(digit) * (index % 2 === 0 ? 1 : 3), 0) % 10 === 0
  );
}

const cardNumber =
  /^(?:4\d{12}(?:\d{3})?|5[1-5]\d{14}|6(?:011|5\d\d)\d{12}|3[47]\d{13}|3(?:0[0-5]|[68]\d)\d{11}|(?:2131|1800|35\d{3})\d{11})$/u;

function isCreditCard(text: string): boolean {
  const digits = text.replace(/\D+/gu, '');
  if (!cardNumber.test(digits)) return false;
  const sum = Array.from(digits)
    .toReversed()
    .reduce((total, digit, index) => {
      const value = Number(digit) * (index % 2 === 0 ? 1 : 2);
      return total + (value > 9 ? value - 9 : value);
    }, 0);
  return sum % 10 === 0;
}

const channel = '\\s*(?:0|[1-9]\\d?|1\\d\\d?|2[0-4]\\d|25[0-5])\\s*';

/**
 * Maps each format name to its check. The names have no dashes, because dashes in a schema's format are ignored
 * (`date-time` is `datetime`).
 */
const formats: Readonly<Record<string, Check>> = {
  bsonobjectid: like(/^[\da-f]{24}$/iu),
  uri: isUri,
  email: (text) => matchesPattern(mailAddress, text),
  hostname: isHostname,
  ipv4: (text) => isDotted(text) || (isAddress6(text) && text.includes('.')),
  ipv6: isAddress6,
  cidr: isRange,
  mac: isHardwareAddress,
  uuid: uuid(hex, hex),
  uuid3: uuid('3', hex),
  uuid4: uuid('4', '[89ab]'),
  uuid5: uuid('5', '[89ab]'),
  isbn: (text) => isIsbn10(text) || isIsbn13(text),
  isbn10: isIsbn10,
  isbn13: isIsbn13,
  creditcard: isCreditCard,
  ssn: like(/^\d{3}[- ]\d{2}[- ]\d{4}$/u),
  hexcolor: like(/^#?(?:[\da-f]{3}|[\da-f]{6})$/iu),
  rgbcolor: like(new RegExp(`^rgb\\(${channel},${channel},${channel}\\)$`, 'u')),
  byte: like(/^(?:[A-Za-z\d+/]{4})*(?:[A-Za-z\d+/]{2}==|[A-Za-z\d+/]{3}=|[A-Za-z\d+/]{4})$/u),
  password: () => true,
  date: isDate,
  duration: isDuration,
  datetime: isDateTime,
  k8sshortname: (text) => text.length <= 63 && /^[a-z\d](?:[-a-z\d]*[a-z\d])?$/u.test(text),
  k8slongname: (text) =>
    text.length <= 253 && /^[a-z\d](?:[-a-z\d]*[a-z\d])?(?:\.[a-z\d](?:[-a-z\d]*[a-z\d])?)*$/u.test(text),
};

const numberFormats: Readonly<Record<string, readonly string[]>> = {
  integer: ['int32', 'int64'],
  number: ['float', 'double'],
};

/**
 * Returns the schema's `format` if it should be validated. Returns undefined if there is no format, or if the format is
 * not known for the schema's type.
 */
export function applicableFormat(schema: JsonSchema): string | undefined {
  const { format } = schema;
  if (format === undefined) return undefined;
  const types = allowedTypes(schema);
  const type = types.length === 1 ? types[0] : 'string';
  const isKnown =
    type === 'string' ? Object.hasOwn(formats, plain(format)) : numberFormats[type ?? '']?.includes(format) === true;
  return isKnown ? format : undefined;
}

function plain(format: string): string {
  return format.replaceAll('-', '');
}

export function hasFormat(text: string, format: string): boolean {
  return formats[plain(format)]?.(text) ?? true;
}
