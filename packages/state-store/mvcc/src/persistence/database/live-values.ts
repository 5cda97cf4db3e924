/** Tracks which values in the value files are live, which means that a row in LevelDB points to them. */
import type { FinishedFile } from './value-files.ts';
import type { PlacedRow, ValuePlace } from './value-place.ts';

export class LiveValues {
  /** The file location of each live value, by row key as text. */
  readonly #places = new Map<string, ValuePlace>();
  /** The number of live bytes in each value file, by file number. A file without live values is absent. */
  readonly #bytes = new Map<number, number>();

  /**
   * Returns the file location of a row's value, or undefined if the value is not in a value file.
   * @param name the row's key as text
   */
  placeOf(name: string): ValuePlace | undefined {
    return this.#places.get(name);
  }

  /**
   * Records the new file location of a row's value.
   * @param place undefined if the row was deleted or its value is now stored in LevelDB
   */
  set(name: string, place: ValuePlace | undefined): void {
    const before = this.#places.get(name);
    if (before) this.#add(before.file, -before.length);
    if (!place) return void this.#places.delete(name);
    this.#places.set(name, place);
    this.#add(place.file, place.length);
  }

  isInUse(file: number): boolean {
    return this.#bytes.has(file);
  }

  /**
   * Returns the value file with the smallest fraction of live bytes, or undefined if no file is sparse enough for its
   * values to be moved.
   * @param most a file is chosen only if its live fraction is below this value
   * @param least a smaller file counts as having this many bytes, so that small files get merged
   */
  sparsest(
    files: readonly FinishedFile[],
    { most, least }: { readonly most: number; readonly least: number },
  ): FinishedFile | undefined {
    let found: FinishedFile | undefined;
    let share = most;
    for (const file of files) {
      const bytes = this.#bytes.get(file.number);
      if (bytes === undefined) continue;
      const ofFile = bytes / Math.max(file.length, least);
      if (ofFile < share) [found, share] = [file, ofFile];
    }
    return found;
  }

  /** Returns the rows whose values are stored in the given file, sorted by offset. */
  rowsIn(file: number): PlacedRow[] {
    const rows: PlacedRow[] = [];
    for (const [name, place] of this.#places) {
      if (place.file === file) rows.push({ key: Buffer.from(name, 'latin1'), place });
    }
    return rows.sort((a, b) => a.place.offset - b.place.offset);
  }

  #add(file: number, bytes: number): void {
    const now = (this.#bytes.get(file) ?? 0) + bytes;
    if (now === 0) this.#bytes.delete(file);
    else this.#bytes.set(file, now);
  }
}
