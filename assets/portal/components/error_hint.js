// The hint of an error. It replaces the panel's module, which turns commands into links to the pages of operators.

/** The content of a line with this hint. */
export const hintContent = (hint) => [hint];
