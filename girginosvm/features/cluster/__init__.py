"""The cluster's nodes and members, their processors, and the operations that they carry out."""
