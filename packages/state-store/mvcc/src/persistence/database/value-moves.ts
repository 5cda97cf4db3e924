/**
 * Large values are stored in separate value files. When most of a file is obsolete, this module selects its live
 * values, about 1 MiB at a time, so that they can be moved and the file deleted.
 */
import { bytesToText } from '../../encoding/bytes.ts';
import type { LiveValues } from './live-values.ts';
import type { ValueFiles } from './value-files.ts';
import type { PlacedRow } from './value-place.ts';

/**
 * Maximum number of bytes that one write batch moves out of files that hold mostly obsolete values. A single longer
 * value may exceed it. It is about the size of a typical batch, so that obsolete values do not outgrow the live ones.
 */
const partBytes = 1024 * 1024;

export class ValueMoves {
  readonly #files: ValueFiles;
  readonly #live: LiveValues;
  /** The rows that were live in the file that is being emptied, at the time when that file was chosen. */
  #rows: PlacedRow[] = [];
  #next = 0;

  constructor({ files, live }: { readonly files: ValueFiles; readonly live: LiveValues }) {
    this.#files = files;
    this.#live = live;
  }

  /**
   * Returns the next rows whose values should be moved out of a value file that holds little live data. Returns an
   * empty list if there is no such file.
   * @param mostInUse the live fraction below which a file is emptied. See {@link LiveValues.sparsest}.
   */
  take(mostInUse: number): readonly PlacedRow[] {
    if (this.#next === this.#rows.length) this.#choose(mostInUse);
    const part: PlacedRow[] = [];
    let bytes = 0;
    for (; this.#next < this.#rows.length; this.#next++) {
      const row = this.#rows[this.#next] as PlacedRow;
      if (this.#live.placeOf(bytesToText(row.key)) !== row.place) continue;
      if (part.length > 0 && bytes + row.place.length > partBytes) break;
      part.push(row);
      bytes += row.place.length;
    }
    return part;
  }

  #choose(mostInUse: number): void {
    const file = this.#live.sparsest(this.#files.finished(), { most: mostInUse, least: this.#files.fileBytes / 16 });
    this.#rows = file ? this.#live.rowsIn(file.number) : [];
    this.#next = 0;
  }
}
