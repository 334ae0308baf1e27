"""What a process needs of its operating system: files, directories, child processes and certificates."""
