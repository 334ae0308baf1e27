"""Work at destinations whose node has gone silent, and which any other node can continue."""
