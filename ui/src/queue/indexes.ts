// Lists of an array's indexes, written as `mezzo run --array` takes them.

/** parseIndexes returns the indexes of a text such as "1-3,7,10-20:5". */
export function parseIndexes(text: string): number[] {
  return text.split(",").flatMap((range) => {
    const [first = 0, last = first, step = 1] = range.split(/[-:]/).map(Number);
    return range ? Array.from({ length: (last - first) / step + 1 }, (_, i) => first + i * step) : [];
  });
}

/** indexesText returns a text such as "1-3,7" for sorted indexes. */
export function indexesText(indexes: number[]): string {
  const ranges: [number, number][] = [];
  for (const index of indexes) {
    const open = ranges.at(-1);
    if (open?.[1] === index - 1) open[1] = index;
    else ranges.push([index, index]);
  }
  return ranges.map(([first, last]) => (first === last ? first : `${first}-${last}`)).join(",");
}
