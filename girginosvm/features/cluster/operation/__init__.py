"""Operations: work that continues after its request was answered."""
