"""Kernels that load and edit string values, including bitmaps. Start with `text_buffer.py`."""
