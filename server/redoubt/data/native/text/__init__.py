"""Independent kernels that scan or format text: glob patterns, JSON, full-text queries and INFO."""
