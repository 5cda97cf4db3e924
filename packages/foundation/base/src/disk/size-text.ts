/** Formats sizes for messages and tables. */

/** Formats a byte count in powers of 1000, with one decimal place for values below ten: `9.5 MB`, `21 kB`. */
export function sizeText(bytes: number): string {
  const units = ['B', 'kB', 'MB', 'GB', 'TB'];
  const power = bytes < 10 ? 0 : Math.min(units.length - 1, Math.floor(Math.log10(bytes) / 3));
  const value = Math.floor((bytes / 1000 ** power) * 10 + 0.5) / 10;
  return `${value < 10 && bytes >= 10 ? value.toFixed(1) : value.toFixed(0)} ${units[power]}`;
}
