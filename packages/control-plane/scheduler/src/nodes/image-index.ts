/** The images on the nodes: which node has one, and how large it is. */
import type { ContainerImage } from '@flotilla/api';

export class ImageIndex {
  /** Image name → row → bytes. */
  readonly #nodes = new Map<string, Map<number, number>>();
  readonly #ofRow = new Map<number, readonly string[]>();

  set(row: number, images: readonly ContainerImage[] | undefined): void {
    for (const name of this.#ofRow.get(row) ?? []) {
      const nodes = this.#nodes.get(name);
      nodes?.delete(row);
      if (nodes?.size === 0) this.#nodes.delete(name);
    }
    this.#ofRow.delete(row);
    if (!images || images.length === 0) return;
    const names: string[] = [];
    for (const image of images) {
      for (const name of image.names ?? []) {
        names.push(name);
        const nodes = this.#nodes.get(name) ?? new Map<number, number>();
        this.#nodes.set(name, nodes.set(row, image.sizeBytes ?? 0));
      }
    }
    this.#ofRow.set(row, names);
  }

  /** Row → bytes, for the nodes that have the image; undefined when none has. */
  nodesWith(name: string): ReadonlyMap<number, number> | undefined {
    return this.#nodes.get(name);
  }
}
